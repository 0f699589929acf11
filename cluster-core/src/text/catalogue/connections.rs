//! Why one agent can't reach another.

templates! {
    3900 UNRESOLVED "its name can't be resolved ({0}); check the name and DNS"
    3901 NO_DNS "DNS gives no answer for {0}; check the name servers of /etc/resolv.conf ({1}), or use an IP address"
    3902 NO_ZONE "a link-local address needs its zone, the interface of this host: write it like [fe80::1%eth0]:7400"
    3903 UNKNOWN_ZONE "its zone {0} is no interface of this host; `ip link` lists them"
    3904 REFUSED "connection refused; no agent listens there, or a firewall rejects it"
    3905 NO_ROUTE "no route ({0}); check that the host is up, and the network and firewalls on the way"
    3906 TIMED_OUT "no answer within {0} to a new TCP connection; the host is down, or a firewall drops TCP"
    3907 PARTLY_REFUSED "connection refused at {0}, and no answer at the other addresses of its name"
    3908 AT_RESOLVED "{0} (tried {1})"
    3909 AT_LAST_KNOWN "DNS gives no answer, so its last known address was tried ({0}): {1}"
    3910 PORT_IN_ADDRESS "{0}; if its last group is meant as the port, write the address in brackets: {1}"
    3911 NO_HANDSHAKE "TCP connects, but the TLS handshake gets no answer within {0}; its agent hangs or is overloaded, \
        or packets are lost on the way"
    3912 NO_ANSWER "TCP connects, but no answer arrives within {0}; its agent hangs or is overloaded, or packets are lost \
        on the way"
    3913 LARGE_PACKETS "packets of more than about {0} bytes are lost on the way, so Holdfast sends smaller ones; set the \
        MTU of the interface to {0}, or clamp the MSS of TCP at the tunnel"
    3914 PEER_CERTIFICATE "TLS: its certificate {0}"
    3915 UNKNOWN_AUTHORITY "TLS: its certificate isn't signed by the CA that is configured here; use the same CA on all \
        hosts. After `holdfast ca replace`, a host that was off needs a new token"
    3916 OWN_CERTIFICATE "TLS: it rejects the certificate of this side, which {0}"
    3917 NO_CERTIFICATE "TLS: it requires a client certificate, and none was presented"
    3918 TLS_EXPECTED "it expects TLS, and this side speaks plain text"
    3919 PLAIN_TEXT "TLS: it speaks plain text; either both sides use TLS or none does"
    3920 TLS "TLS: {0}"
    3921 CLOSED "it closed the connection at once; it may expect TLS, and this side speaks plain text"
    3922 ANOTHER_NODE "node {0} answers there, not node {1}; its address or DNS entry is out of date"
    3923 NO_HEARTBEATS "no heartbeats are exchanged with it: {0}"
    3924 NO_DATAGRAMS "its UDP port doesn't answer, though its TCP port does; allow UDP between the hosts, both ways"
    3925 NO_NEW_CONNECTIONS "its heartbeats arrive, but no new TCP connection reaches the address that it announces; let \
        TCP and UDP in at that port, or set listen.advertise there to an address that other hosts reach"
    3926 ONE_WAY "its heartbeats arrive, but neither a new TCP connection nor UDP reaches the address that it announces; \
        a firewall lets nothing in, or it is behind NAT and needs listen.advertise"
    3927 ONE_WAY_FROM "it connects from {0}, but neither TCP nor UDP reaches the address that it announces; if it is \
        behind NAT, forward its port and set listen.advertise there, or else a firewall lets nothing in"
    3928 HANDSHAKE_CLOSED "it closed the connection during the handshake; perhaps it speaks plain text"
    3929 OWN_EXPIRED "has expired or isn't valid yet; compare the clocks of both hosts, and renew it if they are right"
    3930 OWN_UNTRUSTED "is signed by a CA that it doesn't trust; use the same CA on all hosts. After `holdfast ca \
        replace`, a host that was off needs a new token"
    3931 OWN_NOT_FOR_CLIENTS "isn't for clients; its extended key usage needs clientAuth as well as serverAuth"
    3932 OWN_REVOKED "is revoked; make a new one"
    3933 OWN_INVALID "isn't valid; make a new one with the cluster's CA"
    3934 HANDSHAKE_ABORTED "it aborted the handshake ({0})"
    3935 PEER_EXPIRED "has expired, by the clock of this side; compare the clocks of both hosts, and renew it there if \
        they are right"
    3936 PEER_NOT_YET_VALID "isn't valid yet; compare the clocks of both hosts"
    3937 PEER_WITHOUT_NAMES "names no host; make one whose subjectAltName has the address that others dial"
    3938 PEER_OTHER_NAMES "doesn't name {0}, only {1}; make one whose subjectAltName has the address that others dial"
    3939 PEER_WRONG_NAME "doesn't name its address; make one whose subjectAltName has the address that others dial"
    3940 PEER_NOT_FOR_SERVERS "isn't for servers; its extended key usage needs serverAuth as well as clientAuth"
    3941 PEER_INVALID "isn't valid ({0})"
    3942 OTHER_CLUSTER "that agent belongs to cluster \"{0}\", this one to \"{1}\"; take it out of join.seeds, or join \
        its cluster with `holdfast join`"
    3943 OTHER_FOUNDING "that agent belongs to another founding of cluster \"{0}\" (id {1}); run `holdfast join` on the \
        host that is in the wrong one"
    3944 OLDER_PEER "{0} runs Holdfast {1}, which can't run in one cluster with this version; install {2} on all hosts \
        first, or stop Holdfast and its workloads on all hosts, and upgrade all of them before you start it again"
    3945 OTHER_VERSION_FOUNDS "{0} runs Holdfast {1}, and {2} runs {3}; install the same version on both, because they \
        are to found a cluster together"
}
