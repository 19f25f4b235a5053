"""The jobs of a site that sells GPU servers, judged by the disks, the config drives and the BMCs."""
