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
  networkData: '{"links": [{"id": "eth0", "type": "phy"}], "networks": [], "services": []}'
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
  bmc: {address: 'ipmi://127.0.0.1:27949', credentialsName: bmc}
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
  image: {url: 'http://127.0.0.1:27905/tiny.raw', checksum: '010a6f3f6c0fc62d5f8917bcafeeac2d23084105ef50491d4381c06db9d782d7', checksumType: auto}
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
