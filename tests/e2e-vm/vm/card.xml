<interface type='user'>
  <mac address='52:54:01:00:00:02'/>
  <model type='virtio'/>
  <rom enabled='no'/>
  <link state='down'/>
</interface>
