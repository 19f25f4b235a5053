"""Earlier releases, upgrades, and the files and scripts of a release."""
