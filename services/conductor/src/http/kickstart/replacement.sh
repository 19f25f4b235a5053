# shellcheck shell=sh
# If the machine lacks the chosen disk, the one in its bay takes its place, unless that is another
# known disk. Anaconda reads the kickstart again after %pre.
chosen='@DISK@'
bay='@BAY@'
others='@OTHERS@'
udevadm settle || :
cd /dev || exit 0
# shellcheck disable=SC2086 # these are patterns
{
    ! ls -d $chosen >/dev/null 2>&1 && device=$(realpath -e $bay) || exit 0
    for other in $others; do
        [ "$(realpath -q "$other")" != "$device" ] || exit 0
    done
}
echo "disk $chosen is missing; installing on $device, which is in its bay"
sed -i "s|^ignoredisk --only-use=.*|ignoredisk --only-use=$bay|" /run/install/ks.cfg
