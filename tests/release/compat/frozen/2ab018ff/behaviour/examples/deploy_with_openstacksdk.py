"""Enrolls a machine and deploys an image to it, with openstacksdk. It uses only Ironic's API.

    export OS_AUTH_TYPE=none OS_ENDPOINT=http://127.0.0.1:6380
    python3 deploy_with_openstacksdk.py NAME MAC_ADDRESS IMAGE_URL SHA256

The machine is a simulated one. For a real one, give `driver="redfish"` and its BMC in `driver_info`.
"""

import sys

import openstack

name, address, image, checksum = sys.argv[1:]
baremetal = openstack.connect().baremetal

node = baremetal.create_node(name=name, driver="fake-hardware", resource_class="small", provision_state="enroll")
baremetal.create_port(node_id=node.id, address=address)
baremetal.set_node_provision_state(node, "manage", wait=True)
baremetal.set_node_provision_state(node, "provide", wait=True)

allocation = baremetal.wait_for_allocation(baremetal.create_allocation(resource_class="small"))
node = baremetal.update_node(allocation.node_id, instance_info={"image_source": image, "image_checksum": checksum})
drive = {"meta_data": {"hostname": name}, "user_data": "#cloud-config\n"}
node = baremetal.set_node_provision_state(node, "active", config_drive=drive, wait=True)
print(f"{node.name} is {node.provision_state}")
