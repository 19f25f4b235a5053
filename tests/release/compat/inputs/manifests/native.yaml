# One node for each deploy interface. Together they use every field of a deployment and every part of a config drive.
# Steps with priority 0 are left out, because a simulated machine cannot run them.
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: direct-defaults}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
  automated_clean: false
ports: ['52:54:00:00:01:01']
deployment:
  image: {source: 'http://127.0.0.1:27905/tiny.raw', checksum: '$IMAGE_SHA256'}
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: direct-full}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
  automated_clean: false
ports: ['52:54:00:00:01:02']
power: off
deployment:
  deploy_interface: direct
  image:
    source: http://127.0.0.1:27905/tiny.raw
    os_hash_algo: sha256
    os_hash_value: '$IMAGE_SHA256'
    disk_format: raw
    image_type: whole-disk
  image_download_source: http
  root_device: {size: '>= 0', name: 's!= none'}
  deploy_steps: [{interface: deploy, step: write_disk, priority: 60, args: {label: größe}, limit_seconds: 90}]
  config_drive:
    meta_data: {hostname: full, public_keys: {z: ssh-ed25519 AAAA, a: ssh-rsa BBBB}, numbers: [1, 2.5, -3], none: null}
    network_data: {links: [{id: eth0, type: phy, mtu: 9000}], networks: [], services: []}
    user_data: AP8QgCBiaW5hcnk=
    vendor_data: {enabled: true, padding: $PADDING}
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: direct-empty-drive}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
  automated_clean: false
  traits: [CUSTOM_SAMPLE]
ports: ['52:54:00:00:01:03']
deployment:
  image: {source: 'http://127.0.0.1:27905/tiny.raw', checksum: 'http://127.0.0.1:27905/SHA256SUMS'}
  traits: [CUSTOM_SAMPLE]
  config_drive: {}
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: direct-partition}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
  automated_clean: false
ports: ['52:54:00:00:01:04']
deployment:
  image: {source: 'http://127.0.0.1:27905/tiny.raw', checksum: '$IMAGE_SHA256', image_type: partition}
  partitions: {root_gb: 1, swap_mb: 8, ephemeral_gb: 1, ephemeral_format: vfat, preserve_ephemeral: true}
  deploy_steps: [{step: write_image, priority: 0}]
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: custom-agent}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
  automated_clean: false
ports: ['52:54:00:00:01:05']
deployment:
  deploy_interface: custom-agent
  deploy_steps: [{step: write_disk, priority: 80}, {step: write_configdrive, priority: 0}]
  config_drive: {meta_data: {hostname: custom}, user_data: I2Nsb3VkLWNvbmZpZwo=}
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: ramdisk-iso}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
  automated_clean: false
ports: ['52:54:00:00:01:06']
deployment:
  deploy_interface: ramdisk
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {meta_data: {hostname: iso}, user_data: I2Nsb3VkLWNvbmZpZwo=}
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: ramdisk-kernel}
spec:
  driver: ipmi
  driver_info: {ipmi_address: 127.0.0.1, ipmi_port: 27970, ipmi_username: ramdisk-kernel, ipmi_password: sample}
  automated_clean: false
ports: ['52:54:00:00:01:07']
deployment:
  deploy_interface: ramdisk
  kernel: http://127.0.0.1:27905/vmlinuz
  ramdisk: http://127.0.0.1:27905/initrd
  kernel_arguments: console=ttyS0 quiet
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: ansible}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
  automated_clean: false
ports: ['52:54:00:00:01:08']
deployment:
  deploy_interface: ansible
  image: {source: 'http://127.0.0.1:27905/tiny.raw', checksum: '$IMAGE_SHA256'}
  deploy_steps: [{step: run_playbook, priority: 0}, {step: write_configdrive, priority: 0}]
  config_drive: {meta_data: {hostname: ansible}, user_data: I2Nsb3VkLWNvbmZpZwo=}
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: bootc}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
  automated_clean: false
ports: ['52:54:00:00:01:09']
deployment:
  deploy_interface: bootc
  image: {source: 'oci://127.0.0.1:27905/os:latest'}
  bootc: {authorized_keys: ssh-ed25519 AAAA, tpm2_luks: true, filesystem: xfs}
  deploy_steps: [{step: execute_bootc_install, priority: 0}, {step: write_configdrive, priority: 0}]
  config_drive: {meta_data: {hostname: bootc}, user_data: I2Nsb3VkLWNvbmZpZwo=}
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: anaconda}
spec:
  driver: ipmi
  driver_info: {ipmi_address: 127.0.0.1, ipmi_port: 27971, ipmi_username: anaconda, ipmi_password: sample}
  automated_clean: false
ports: ['52:54:00:00:01:0a']
deployment:
  deploy_interface: anaconda
  image: {source: 'http://127.0.0.1:27905/os/'}
  anaconda: {stage2: 'http://127.0.0.1:27905/install.img', ks_template: "text\n"}
  config_drive: {meta_data: {hostname: anaconda}, user_data: I2Nsb3VkLWNvbmZpZwo=}
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: noop}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
  automated_clean: false
ports: ['52:54:00:00:01:0b']
deployment:
  deploy_interface: noop
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: autodetect}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
  automated_clean: false
ports: ['52:54:00:00:01:0c']
deployment:
  deploy_interface: autodetect
  boot_iso: http://127.0.0.1:27905/live.iso
  config_drive: {user_data: I2Nsb3VkLWNvbmZpZwo=}
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: host-a}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
  automated_clean: false
  resource_class: baremetal
  extra: {labels: {rack: a}}
ports: ['52:54:00:00:01:0d']
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: host-b}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
  automated_clean: false
  resource_class: baremetal
  extra: {labels: {rack: b}}
ports: ['52:54:00:00:01:0e']
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: direct-files}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
  automated_clean: false
  instance_name: files
ports: ['52:54:00:00:01:0f']
deployment:
  image: {source: 'http://127.0.0.1:27905/tiny.raw', checksum: '$IMAGE_SHA256'}
  config_drive:
    meta_data: {hostname: files}
    files: [{paths: [openstack/content/0000, openstack/content/0001], content: AP8QgCBiaW5hcnk=}]
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: boot-report}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
  automated_clean: false
ports: ['52:54:00:00:01:10']
deployment:
  image: {source: 'http://127.0.0.1:27905/tiny.raw', checksum: '$IMAGE_SHA256'}
  boot_timeout_seconds: 600
  config_drive: {meta_data: {hostname: report}}
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: fake}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
  automated_clean: false
ports: ['52:54:00:00:01:11']
deployment:
  deploy_interface: fake
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: keys-as-text}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
  automated_clean: false
ports: ['52:54:00:00:01:12']
deployment:
  image: {source: 'http://127.0.0.1:27905/tiny.raw', checksum: '$IMAGE_SHA256'}
  config_drive:
    meta_data:
      public_keys: |
        ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB anna
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: ansible-partition}
spec:
  driver: fake
  driver_info: {disk_bytes: 33554432}
  automated_clean: false
ports: ['52:54:00:00:01:13']
deployment:
  deploy_interface: ansible
  image: {source: 'http://127.0.0.1:27905/tiny.raw', checksum: '$IMAGE_SHA256', image_type: partition}
  partitions: {root_gb: 1}
  deploy_steps: [{step: run_playbook, priority: 0}]
---
apiVersion: bessemer/v1
kind: Node
metadata: {name: anaconda-unverified}
spec:
  driver: ipmi
  driver_info: {ipmi_address: 127.0.0.1, ipmi_port: 27972, ipmi_username: anaconda-unverified, ipmi_password: sample}
  automated_clean: false
ports: ['52:54:00:00:01:14']
deployment:
  deploy_interface: anaconda
  image: {source: 'http://127.0.0.1:27905/live.tar'}
  kernel: http://127.0.0.1:27905/vmlinuz
  ramdisk: http://127.0.0.1:27905/initrd
  anaconda: {stage2: 'http://127.0.0.1:27905/install.img'}
