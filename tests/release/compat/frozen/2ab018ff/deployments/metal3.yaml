# Applied after native.yaml, which has the hosts that the Metal3Machine and the template select.
---
apiVersion: v1
kind: Secret
metadata: {name: bmc}
data: {username: bWV0YWwz, password: c2FtcGxl}
---
apiVersion: v1
kind: Secret
metadata: {name: first-boot}
stringData:
  userData: |
    #cloud-config
    packages: [vim]
  metaData: |
    local-hostname: metal3
    index: 7
  networkData: '{"links": [{"id": "eth0", "type": "phy", "ethernet_mac_address": "52:54:00:00:01:f1"}], "networks": [{"id": "n", "type": "ipv4_dhcp", "link": "eth0"}], "services": []}'
---
apiVersion: v1
kind: Secret
metadata: {name: value-only}
data: {value: I2Nsb3VkLWNvbmZpZwo=}
---
apiVersion: metal3.io/v1alpha1
kind: BareMetalHost
metadata: {name: metal3-host, labels: {rack: c}}
spec:
  online: true
  bootMACAddress: '52:54:00:00:01:f0'
  bootMode: UEFI
  automatedCleaningMode: disabled
  bmc: {address: 'ipmi://127.0.0.1:27967', credentialsName: bmc}
  rootDeviceHints: {minSizeGigabytes: 1}
  image: {url: 'http://127.0.0.1:27905/tiny.raw', checksum: 'http://127.0.0.1:27905/SHA256SUMS', checksumType: sha256, format: raw}
  userData: {name: first-boot, namespace: metal3}
  metaData: {name: first-boot}
  networkData: {name: first-boot}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta1
kind: Metal3Machine
metadata: {name: metal3-machine}
spec:
  hostSelector: {matchLabels: {rack: a}}
  image: {url: 'http://127.0.0.1:27905/tiny.raw', checksum: 'f1fe5d87969cb3d94ee96d7b64581f3909b18271be688de59914606a6b2a02fa', checksumType: auto}
  userData: {name: value-only}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta1
kind: Metal3MachineTemplate
metadata: {name: metal3-template}
spec:
  template:
    spec:
      hostSelector: {matchLabels: {rack: b}}
      image: {url: 'http://127.0.0.1:27905/live.iso', diskFormat: live-iso}
---
apiVersion: v1
kind: Namespace
metadata: {name: metal3}
---
apiVersion: v1
kind: Secret
metadata: {name: adopted, namespace: metal3}
stringData: {username: adopted, password: 1234}
data: {userData: AP8QgCBiaW5hcnk=}
---
apiVersion: metal3.io/v1alpha1
kind: BareMetalHost
metadata: {name: metal3-adopted, namespace: metal3, labels: {row: 7}}
spec:
  externallyProvisioned: yes
  bootMACAddress: '52:54:00:00:01:f1'
  bootMode: legacy
  disablePowerOff: true
  inspectionMode: disabled
  taints: []
  bmc: {address: 'ipmi://127.0.0.1:27968', credentialsName: adopted}
  rootDeviceHints: {wwnWithExtension: '0x5000c500a1b2c3d4e5', wwnVendorExtension: '0xe5'}
  preprovisioningNetworkDataName: first-boot
  image: {url: 'oci://127.0.0.1:27905/disk:latest'}
  userData: {name: adopted}
---
apiVersion: metal3.io/v1alpha1
kind: BareMetalHost
metadata:
  name: metal3-detached
  annotations: {baremetalhost.metal3.io/detached: ''}
spec:
  bmc: {address: 'ipmi://127.0.0.1:27969', credentialsName: bmc}
