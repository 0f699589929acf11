//! What a standby finds when it checks itself, and compares itself with the running host.

templates! {
    7200 PROGRAM_MISSING "the program {0} doesn't exist"
    7201 USER_MISSING "the user {0} doesn't exist"
    7202 GROUP_MISSING "the group {0} doesn't exist"
    7203 PATH_MISSING "{0} doesn't exist"
    7204 DEVICE_MISSING "the device {0} doesn't exist"
    7205 ACCESS_DENIED "the user {0} has no access to {1}; check its owner and mode, and those of \
        its directories"
    7206 PORT_TAKEN "another program listens on {0} port {1}"
    7207 INTERFACE_MISSING "the interface {0} for the address {1} doesn't exist"
    7208 OUTSIDE_SUBNETS "the address {0} is in no subnet of the host"
    7209 SUBNET_TAKEN "the subnet {0} overlaps the Docker network {1} ({2})"
    7210 NETWORK_MISSING "the Docker network {0} doesn't exist"
    7211 IMAGE_MISSING "the image {0} is missing, and doesn't come from a registry; copy it with `docker save`"
    7212 PACKAGE_OLDER "the package {0} is older than on the running host ({1} instead of {2}), so a \
        failover would downgrade it"
    7213 PACKAGE_DIFFERS "the package {0} has version {1}, and the running host has {2}"
    7214 PACKAGE_MISSING "the service isn't installed from the package {0}, as it is on the running host"
    7215 FILES_DIFFER "the content of {0} differs from that on the running host"
    7216 FILES_MISSING "the configuration lacks {0}, which the running host has"
    7217 FILES_EXTRA "the configuration has {0}, which the running host lacks"
    7218 MORE_FILES "{0} and {1} more"
    7219 START_WOULD_FAIL "a start would probably fail, because {0}"
    7220 IMAGE_OLDER "the image is older than that of the running container, so a failover would downgrade it"
    7221 IMAGE_DIFFERS "the image differs from that of the running container, although it has the same tag"
    7222 REFERENCE_MISSING "the configuration refers to {0}, which this host lacks and the running host has"
    7223 NO_MOUNT_POINT "{0} isn't a directory, so the volume can't be mounted there"
    7224 NOT_IN_VOLUME "this host has got {0}, which the service's volume lacks; install the same packages on the \
        running host, or copy the files there"
}
