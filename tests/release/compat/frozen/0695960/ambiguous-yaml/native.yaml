# One node for each kind of YAML that 0695960 and a985217 read differently. Both read `plain-decimal`
# and `quoted` alike. The tests replace each `edition` to change every deployment.
---
kind: Node
metadata: {name: trailing-zero}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:01']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {edition: first, release: 22.10}}
---
kind: Node
metadata: {name: plain-decimal}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:02']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {edition: first, version: 22.1}}
---
kind: Node
metadata: {name: quoted}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:03']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {edition: first, tag: '22.10'}}
---
kind: Node
metadata: {name: whole-float}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:04']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {edition: first, weight: 1.0}}
---
kind: Node
metadata: {name: exponent}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:05']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {edition: first, limit: 1e3}}
---
kind: Node
metadata: {name: hexadecimal}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:06']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {edition: first, mask: 0x1F}}
---
kind: Node
metadata: {name: octal}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:07']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {edition: first, mode: 0o17}}
---
kind: Node
metadata: {name: plus-sign}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:08']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {edition: first, offset: +5}}
---
kind: Node
metadata: {name: large-integer}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:09']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {edition: first, id: 9007199254740993}}
---
kind: Node
metadata: {name: list-item}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:0a']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {edition: first, versions: [3.10, 3.9]}}
---
kind: Node
metadata: {name: merge-key}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:0b']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {edition: first, <<: {zone: a}}}
---
kind: Node
metadata: {name: merge-list}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:0c']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {edition: first, base: &base {zone: a}, site: {<<: [*base, {row: 2}], zone: b}}}
---
kind: Node
metadata: {name: number-hostname}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:0d']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {edition: first, hostname: 1234}}
---
kind: Node
metadata: {name: number-name}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:0e']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {edition: first, name: 42}}
---
kind: Node
metadata: {name: number-password}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:0f']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {edition: first, admin_password: 123456}}
---
kind: Node
metadata: {name: boolean-key}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:10']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {edition: first, key: true}}
---
kind: Node
metadata: {name: network-data}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:11']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {edition: first}, network_data: {links: [{id: eth0, type: phy, name: 0}], networks: [], services: []}}
---
kind: Node
metadata: {name: vendor-data}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:12']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {vendor_data: {edition: first, schema: 2.0}}
---
kind: Node
metadata: {name: step-argument}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false}
ports: ['52:54:00:00:03:20']
deployment:
  image: {source: 'http://127.0.0.1:27905/tiny.raw', checksum: 'f1fe5d87969cb3d94ee96d7b64581f3909b18271be688de59914606a6b2a02fa'}
  deploy_steps: [{step: write_disk, priority: 60, args: {options: {edition: first, layout: 1.10}}}]
---
kind: Node
metadata: {name: pool-1}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false, resource_class: baremetal, extra: {labels: {pool: claims}}}
ports: ['52:54:00:00:03:21']
---
kind: Node
metadata: {name: pool-2}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false, resource_class: baremetal, extra: {labels: {pool: claims}}}
ports: ['52:54:00:00:03:22']
---
kind: Node
metadata: {name: pool-3}
spec: {driver: fake, driver_info: {disk_bytes: 33554432}, automated_clean: false, resource_class: baremetal, extra: {labels: {pool: claims}}}
ports: ['52:54:00:00:03:23']
