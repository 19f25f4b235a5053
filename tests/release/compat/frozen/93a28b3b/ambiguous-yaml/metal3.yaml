# Applied after native.yaml, which has the hosts of the claims. Of two Secrets with one name,
# 0695960 used the last, whatever its namespace.
---
apiVersion: v1
kind: Secret
metadata: {name: numbers, namespace: a}
stringData:
  metaData: |
    edition: first
    release: 22.10
    weight: 1.0
    limit: 1e3
    mask: 0x1F
---
apiVersion: v1
kind: Secret
metadata: {name: text-keys, namespace: a}
stringData:
  metaData: |
    edition: first
    local-hostname: 1234
    key: true
---
apiVersion: v1
kind: Secret
metadata: {name: merge, namespace: a}
stringData:
  metaData: |
    edition: first
    <<: {zone: a}
---
apiVersion: v1
kind: Secret
metadata: {name: network, namespace: a}
stringData:
  networkData: |
    links: [{id: eth0, type: phy, edition: first, name: 0, mtu: 9e3, <<: {vif_id: a}}]
    networks: []
    services: []
---
apiVersion: v1
kind: Secret
metadata: {name: twice, namespace: a}
stringData:
  userData: |
    #cloud-config
    edition: first
    fqdn: a.example.org
---
apiVersion: v1
kind: Secret
metadata: {name: twice, namespace: b}
stringData:
  userData: |
    #cloud-config
    edition: first
    fqdn: b.example.org
---
apiVersion: v1
kind: Secret
metadata: {name: bmc-numbers, namespace: a}
stringData:
  username: numbers
  password: sample
---
apiVersion: metal3.io/v1alpha1
kind: BareMetalHost
metadata: {name: host-numbers, namespace: a}
spec:
  bootMACAddress: '52:54:00:00:03:f0'
  automatedCleaningMode: disabled
  bmc: {address: 'ipmi://127.0.0.1:27961', credentialsName: bmc-numbers}
  image: {url: 'http://127.0.0.1:27905/tiny.raw', checksum: 'f1fe5d87969cb3d94ee96d7b64581f3909b18271be688de59914606a6b2a02fa'}
  metaData: {name: numbers}
---
apiVersion: v1
kind: Secret
metadata: {name: bmc-text-keys, namespace: a}
stringData:
  username: text-keys
  password: sample
---
apiVersion: metal3.io/v1alpha1
kind: BareMetalHost
metadata: {name: host-text-keys, namespace: a}
spec:
  bootMACAddress: '52:54:00:00:03:f1'
  automatedCleaningMode: disabled
  bmc: {address: 'ipmi://127.0.0.1:27962', credentialsName: bmc-text-keys}
  image: {url: 'http://127.0.0.1:27905/tiny.raw', checksum: 'f1fe5d87969cb3d94ee96d7b64581f3909b18271be688de59914606a6b2a02fa'}
  metaData: {name: text-keys}
---
apiVersion: v1
kind: Secret
metadata: {name: bmc-merge, namespace: a}
stringData:
  username: merge
  password: sample
---
apiVersion: metal3.io/v1alpha1
kind: BareMetalHost
metadata: {name: host-merge, namespace: a}
spec:
  bootMACAddress: '52:54:00:00:03:f2'
  automatedCleaningMode: disabled
  bmc: {address: 'ipmi://127.0.0.1:27963', credentialsName: bmc-merge}
  image: {url: 'http://127.0.0.1:27905/tiny.raw', checksum: 'f1fe5d87969cb3d94ee96d7b64581f3909b18271be688de59914606a6b2a02fa'}
  metaData: {name: merge}
---
apiVersion: v1
kind: Secret
metadata: {name: bmc-network, namespace: a}
stringData:
  username: network
  password: sample
---
apiVersion: metal3.io/v1alpha1
kind: BareMetalHost
metadata: {name: host-network, namespace: a}
spec:
  bootMACAddress: '52:54:00:00:03:f3'
  automatedCleaningMode: disabled
  bmc: {address: 'ipmi://127.0.0.1:27964', credentialsName: bmc-network}
  image: {url: 'http://127.0.0.1:27905/tiny.raw', checksum: 'f1fe5d87969cb3d94ee96d7b64581f3909b18271be688de59914606a6b2a02fa'}
  networkData: {name: network}
---
apiVersion: v1
kind: Secret
metadata: {name: bmc-namespace-a, namespace: a}
stringData:
  username: namespace-a
  password: sample
---
apiVersion: metal3.io/v1alpha1
kind: BareMetalHost
metadata: {name: host-namespace-a, namespace: a}
spec:
  bootMACAddress: '52:54:00:00:03:f4'
  automatedCleaningMode: disabled
  bmc: {address: 'ipmi://127.0.0.1:27965', credentialsName: bmc-namespace-a}
  image: {url: 'http://127.0.0.1:27905/tiny.raw', checksum: 'f1fe5d87969cb3d94ee96d7b64581f3909b18271be688de59914606a6b2a02fa'}
  userData: {name: twice}
---
apiVersion: v1
kind: Secret
metadata: {name: bmc-namespace-b, namespace: b}
stringData:
  username: namespace-b
  password: sample
---
apiVersion: metal3.io/v1alpha1
kind: BareMetalHost
metadata: {name: host-namespace-b, namespace: b}
spec:
  bootMACAddress: '52:54:00:00:03:f5'
  automatedCleaningMode: disabled
  bmc: {address: 'ipmi://127.0.0.1:27966', credentialsName: bmc-namespace-b}
  image: {url: 'http://127.0.0.1:27905/tiny.raw', checksum: 'f1fe5d87969cb3d94ee96d7b64581f3909b18271be688de59914606a6b2a02fa'}
  userData: {name: twice}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta1
kind: Metal3Machine
metadata: {name: claim-numbers, namespace: a}
spec:
  hostSelector: {matchLabels: {pool: claims}}
  image: {url: 'http://127.0.0.1:27905/tiny.raw', checksum: 'f1fe5d87969cb3d94ee96d7b64581f3909b18271be688de59914606a6b2a02fa'}
  metaData: {name: numbers}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta1
kind: Metal3Machine
metadata: {name: claim-namespace, namespace: b}
spec:
  hostSelector: {matchLabels: {pool: claims}}
  image: {url: 'http://127.0.0.1:27905/tiny.raw', checksum: 'f1fe5d87969cb3d94ee96d7b64581f3909b18271be688de59914606a6b2a02fa'}
  userData: {name: twice, namespace: a}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta1
kind: Metal3MachineTemplate
metadata: {name: claim-template, namespace: a}
spec:
  template:
    spec:
      hostSelector: {matchLabels: {pool: claims}}
      image: {url: 'http://127.0.0.1:27905/tiny.raw', checksum: 'f1fe5d87969cb3d94ee96d7b64581f3909b18271be688de59914606a6b2a02fa'}
      networkData: {name: network}
