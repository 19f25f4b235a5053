"""The jobs of a site with owners and lessees, judged by the disks, the switch ports and what each project reads."""
