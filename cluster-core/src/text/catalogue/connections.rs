//! Why one agent can't reach another.

templates! {
    3900 UNRESOLVED "its name can't be resolved ({0}); check the name and DNS"
        "无法解析主机名（{0}）；请检查名称和 DNS"
    3901 NO_DNS "DNS gives no answer for {0}; check the name servers of /etc/resolv.conf ({1}), or use an IP address"
        "DNS 对 {0} 的查询没有应答；请检查 /etc/resolv.conf 中的域名服务器（{1}），或改用 IP 地址"
    3902 NO_ZONE "a link-local address needs its zone, the interface of this host: write it like [fe80::1%eth0]:7400"
        "链路本地地址需要区域，即本机的网络接口：请写成 [fe80::1%eth0]:7400 的形式"
    3903 UNKNOWN_ZONE "its zone {0} is no interface of this host; `ip link` lists them"
        "它的区域 {0} 不是本机的网络接口；`ip link` 可列出所有接口"
    3904 REFUSED "connection refused; no agent listens there, or a firewall rejects it"
        "连接被拒绝；该地址没有代理在监听，或被防火墙拒绝"
    3905 NO_ROUTE "no route ({0}); check that the host is up, and the network and firewalls on the way"
        "没有到主机的路由（{0}）；请检查主机是否开机，以及途中的网络和防火墙"
    3906 TIMED_OUT "no answer within {0} to a new TCP connection; the host is down, or a firewall drops TCP"
        "新的 TCP 连接在 {0}内没有应答；主机已关机，或防火墙丢弃了 TCP"
    3907 PARTLY_REFUSED "connection refused at {0}, and no answer at the other addresses of its name"
        "{0} 拒绝连接，该名称的其他地址没有应答"
    3908 AT_RESOLVED "{0} (tried {1})" "{0}（已尝试 {1}）"
    3909 AT_LAST_KNOWN "DNS gives no answer, so its last known address was tried ({0}): {1}"
        "DNS 没有应答，因此尝试了它最后已知的地址（{0}）：{1}"
    3910 PORT_IN_ADDRESS "{0}; if its last group is meant as the port, write the address in brackets: {1}"
        "{0}；如果最后一组数字是端口，请给地址加上方括号：{1}"
    3911 NO_HANDSHAKE "TCP connects, but the TLS handshake gets no answer within {0}; its agent hangs or is overloaded, \
        or packets are lost on the way"
        "TCP 已连接，但 TLS 握手在 {0}内没有应答；它的代理无响应或过载，或数据包在途中丢失"
    3912 NO_ANSWER "TCP connects, but no answer arrives within {0}; its agent hangs or is overloaded, or packets are lost \
        on the way"
        "TCP 已连接，但 {0}内没有应答；它的代理无响应或过载，或数据包在途中丢失"
    3913 LARGE_PACKETS "packets of more than about {0} bytes are lost on the way, so Holdfast sends smaller ones; set the \
        MTU of the interface to {0}, or clamp the MSS of TCP at the tunnel"
        "大于约 {0} 字节的数据包在途中丢失，因此 Holdfast 改发较小的数据包；请把网络接口的 MTU 设为 {0}，\
        或在隧道处限制 TCP 的 MSS"
    3914 PEER_CERTIFICATE "TLS: its certificate {0}"
        "TLS：它的证书{0}"
    3915 UNKNOWN_AUTHORITY "TLS: its certificate isn't signed by the CA that is configured here; use the same CA on all \
        hosts. After `holdfast ca replace`, a host that was off needs a new token"
        "TLS：它的证书不是由此处配置的 CA 签发的；请在所有主机上使用同一个 CA。运行 `holdfast ca replace` 之后，\
        当时关机的主机需要新的令牌"
    3916 OWN_CERTIFICATE "TLS: it rejects the certificate of this side, which {0}"
        "TLS：它拒绝本节点的证书，因为{0}"
    3917 NO_CERTIFICATE "TLS: it requires a client certificate, and none was presented"
        "TLS：它要求客户端证书，但没有提供"
    3918 TLS_EXPECTED "it expects TLS, and this side speaks plain text"
        "它要求 TLS，而本节点使用明文"
    3919 PLAIN_TEXT "TLS: it speaks plain text; either both sides use TLS or none does"
        "TLS：对方使用明文；双方必须都使用 TLS，或都不使用"
    3920 TLS "TLS: {0}" "TLS：{0}"
    3921 CLOSED "it closed the connection at once; it may expect TLS, and this side speaks plain text"
        "它立即关闭了连接；它可能要求 TLS，而本节点使用明文"
    3922 ANOTHER_NODE "node {0} answers there, not node {1}; its address or DNS entry is out of date"
        "应答的是节点 {0}，而不是节点 {1}；它的地址或 DNS 记录已过时"
    3923 NO_HEARTBEATS "no heartbeats are exchanged with it: {0}"
        "与它没有心跳往来：{0}"
    3924 NO_DATAGRAMS "its UDP port doesn't answer, though its TCP port does; allow UDP between the hosts, both ways"
        "它的 TCP 端口有应答，但 UDP 端口没有；请允许主机之间双向的 UDP"
    3925 NO_NEW_CONNECTIONS "its heartbeats arrive, but no new TCP connection reaches the address that it announces; let \
        TCP and UDP in at that port, or set listen.advertise there to an address that other hosts reach"
        "能收到它的心跳，但新的 TCP 连接到不了它通告的地址；请放行该端口的 TCP 和 UDP，\
        或在该主机上把 listen.advertise 设为其他主机能访问的地址"
    3926 ONE_WAY "its heartbeats arrive, but neither a new TCP connection nor UDP reaches the address that it announces; \
        a firewall lets nothing in, or it is behind NAT and needs listen.advertise"
        "能收到它的心跳，但新的 TCP 连接和 UDP 都到不了它通告的地址；防火墙拦截了所有入站流量，或它位于 NAT 之后，\
        需要设置 listen.advertise"
    3927 ONE_WAY_FROM "it connects from {0}, but neither TCP nor UDP reaches the address that it announces; if it is \
        behind NAT, forward its port and set listen.advertise there, or else a firewall lets nothing in"
        "它从 {0} 连入，但 TCP 和 UDP 都到不了它通告的地址；如果它位于 NAT 之后，\
        请转发其端口并在该主机上设置 listen.advertise，否则是防火墙拦截了所有入站流量"
    3928 HANDSHAKE_CLOSED "it closed the connection during the handshake; perhaps it speaks plain text"
        "它在握手期间关闭了连接；它可能使用明文"
    3929 OWN_EXPIRED "has expired or isn't valid yet; compare the clocks of both hosts, and renew it if they are right"
        "证书已过期或尚未生效；请核对两台主机的时钟，如果时钟无误，请更新证书"
    3930 OWN_UNTRUSTED "is signed by a CA that it doesn't trust; use the same CA on all hosts. After `holdfast ca \
        replace`, a host that was off needs a new token"
        "它不信任签发证书的 CA；请在所有主机上使用同一个 CA。运行 `holdfast ca replace` 之后，\
        当时关机的主机需要新的令牌"
    3931 OWN_NOT_FOR_CLIENTS "isn't for clients; its extended key usage needs clientAuth as well as serverAuth"
        "证书不能用于客户端；extended key usage 需要同时包含 clientAuth 和 serverAuth"
    3932 OWN_REVOKED "is revoked; make a new one"
        "证书已吊销；请制作新证书"
    3933 OWN_INVALID "isn't valid; make a new one with the cluster's CA"
        "证书无效；请用集群的 CA 制作新证书"
    3934 HANDSHAKE_ABORTED "it aborted the handshake ({0})"
        "它终止了握手（{0}）"
    3935 PEER_EXPIRED "has expired, by the clock of this side; compare the clocks of both hosts, and renew it there if \
        they are right"
        "按本节点的时钟已过期；请核对两台主机的时钟，如果时钟无误，请在该主机上更新证书"
    3936 PEER_NOT_YET_VALID "isn't valid yet; compare the clocks of both hosts"
        "尚未生效；请核对两台主机的时钟"
    3937 PEER_WITHOUT_NAMES "names no host; make one whose subjectAltName has the address that others dial"
        "没有写明主机；请制作 subjectAltName 含有其他节点所用地址的证书"
    3938 PEER_OTHER_NAMES "doesn't name {0}, only {1}; make one whose subjectAltName has the address that others dial"
        "不含 {0}，只含 {1}；请制作 subjectAltName 含有其他节点所用地址的证书"
    3939 PEER_WRONG_NAME "doesn't name its address; make one whose subjectAltName has the address that others dial"
        "不含它的地址；请制作 subjectAltName 含有其他节点所用地址的证书"
    3940 PEER_NOT_FOR_SERVERS "isn't for servers; its extended key usage needs serverAuth as well as clientAuth"
        "不能用于服务器；extended key usage 需要同时包含 serverAuth 和 clientAuth"
    3941 PEER_INVALID "isn't valid ({0})" "无效（{0}）"
    3942 OTHER_CLUSTER "that agent belongs to cluster \"{0}\", this one to \"{1}\"; take it out of join.seeds, or join \
        its cluster with `holdfast join`"
        "对方代理属于集群 {0}，本代理属于集群 {1}；请把它从 join.seeds 中移除，或用 `holdfast join` 加入它的集群"
    3943 OTHER_FOUNDING "that agent belongs to another founding of cluster \"{0}\" (id {1}); run `holdfast join` on the \
        host that is in the wrong one"
        "对方代理属于另行创建的同名集群 {0}（ID {1}）；请在加错集群的主机上运行 `holdfast join`"
    3944 OLDER_PEER "{0} runs Holdfast {1}, which can't run in one cluster with this version; install {2} on all hosts \
        first, or stop Holdfast and its workloads on all hosts, and upgrade all of them before you start it again"
        "{0} 运行的是 Holdfast {1}，不能与本版本在同一集群中运行；请先在所有主机上安装 {2}，\
        或者在所有主机上停止 Holdfast 及其工作负载，全部升级后再启动"
    3945 OTHER_VERSION_FOUNDS "{0} runs Holdfast {1}, and {2} runs {3}; install the same version on both, because they \
        are to found a cluster together"
        "{0} 运行的是 Holdfast {1}，而 {2} 运行的是 {3}；它们将共同创建集群，请在两者上安装相同的版本"
}
