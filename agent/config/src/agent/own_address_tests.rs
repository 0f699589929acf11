use super::*;

const OWN: &str = "eth0 10.0.0.5/24";
const NEW: &str = "eth0 10.0.0.6/24";
const OWN_V6: &str = "eth0 fd00::5/64";
const DOCKER: &str = "docker0 172.17.0.1/16";
const STORAGE: &str = "eth1 192.168.1.5/24";
const FLOATING: &str = "eth0 10.0.0.100/24";
const PEER: &str = "10.0.0.1";

fn address(text: &str) -> HostAddress {
    let [interface, ip, prefix] = text.split([' ', '/']).collect::<Vec<_>>()[..] else { panic!("{text}") };
    let (ip, prefix, interface) = (ip.parse().unwrap(), prefix.parse().unwrap(), interface.to_owned());
    HostAddress { ip, prefix, interface, has_link: true, is_transient: false }
}

fn ip(text: &str) -> IpAddr {
    address(text).ip
}

/// A host without a default route.
fn network(addresses: &[&str], others: &[&str]) -> Network {
    let addresses: Vec<HostAddress> = addresses.iter().copied().map(address).collect();
    let others: Vec<IpAddr> = others.iter().map(|other| other.parse().unwrap()).collect();
    let source = |other: &IpAddr| Some(addresses.iter().find(|own| own.has_in_network(*other))?.ip);
    Network { sources: others.iter().filter_map(source).collect(), addresses, others, ..Network::default() }
}

fn routed_by(source: &str, mut network: Network) -> Network {
    network.default_sources.push(ip(source));
    network
}

fn first(network: &Network) -> Option<IpAddr> {
    AddressChoice::new(network, None, None, Vec::new()).map(|choice| choice.current)
}

fn member(network: &Network) -> AddressChoice {
    AddressChoice::new(network, Some(ip(OWN)), None, vec![ip(FLOATING)]).unwrap()
}

fn at(choice: &mut AddressChoice, seconds: u64, network: &Network) -> IpAddr {
    choice.update(Duration::from_secs(seconds), network);
    choice.current
}

#[test]
fn a_new_agent_takes_the_address_that_others_most_likely_reach() {
    assert_eq!(first(&network(&[], &[])), None);
    assert_eq!(first(&network(&[DOCKER, OWN_V6, OWN], &[])), Some(ip(OWN)));
    assert_eq!(first(&network(&[DOCKER, OWN_V6], &[])), Some(ip(OWN_V6)));
    assert_eq!(first(&network(&[STORAGE, OWN], &[])), Some(ip(STORAGE)), "the first card");
    assert_eq!(first(&routed_by(OWN, network(&[STORAGE, OWN], &[]))), Some(ip(OWN)));
    assert_eq!(first(&routed_by(STORAGE, network(&[STORAGE, OWN], &[PEER]))), Some(ip(OWN)));
    assert_eq!(first(&network(&[OWN, OWN_V6], &["fd00::1"])), Some(ip(OWN_V6)));
    assert_eq!(
        first(&network(&[OWN, DOCKER], &["172.17.0.2"])),
        Some(ip(DOCKER)),
        "the others are containers"
    );
}

#[test]
fn a_temporary_address_is_not_chosen_although_the_kernel_sends_from_it() {
    let temporary = "eth0 fd00::abcd/64";
    let mut host = network(&[temporary, OWN_V6], &["fd00::1"]);
    host.addresses[0].is_transient = true;
    assert_eq!(first(&host), Some(ip(OWN_V6)));
}

#[test]
fn the_first_host_moves_to_the_network_through_which_others_join() {
    let mut choice = AddressChoice::new(&network(&[STORAGE, OWN], &[]), None, None, Vec::new()).unwrap();
    assert_eq!(at(&mut choice, 60, &network(&[STORAGE, OWN], &[PEER])), ip(OWN));
    at(&mut choice, 61, &network(&[STORAGE, OWN], &[PEER]));
    assert_eq!(at(&mut choice, 62, &network(&[STORAGE, OWN], &["192.168.1.1"])), ip(OWN), "only once");
}

#[test]
fn an_agent_keeps_its_address_while_the_host_has_it() {
    let host = routed_by(STORAGE, network(&[DOCKER, STORAGE, FLOATING, NEW, OWN], &["192.168.1.1"]));
    let mut choice = member(&host);
    assert_eq!(at(&mut choice, 100_000, &host), ip(OWN));
    assert!(choice.is_settled());
}

#[test]
fn a_lost_address_is_replaced_at_once_but_not_by_a_floating_one() {
    let mut choice = member(&network(&[OWN, FLOATING], &[PEER]));
    assert_eq!(at(&mut choice, 100, &network(&[FLOATING], &[PEER])), ip(OWN));
    assert_eq!(at(&mut choice, 100, &network(&[FLOATING, NEW], &[PEER])), ip(NEW));
    assert_eq!(choice.earlier(), Some(ip(OWN)));
    at(&mut choice, 100 + TRIAL.as_secs(), &network(&[NEW], &[PEER]));
    assert_eq!(at(&mut choice, 1_000, &network(&[OWN, NEW], &[PEER])), ip(NEW), "its trial is over");
    assert_eq!(choice.earlier(), None);
}

#[test]
fn a_further_address_only_stands_in_for_a_new_one() {
    let unlisted = "eth0 10.0.0.200/24";
    let before = network(&[OWN, unlisted], &[PEER]);
    let mut choice = member(&before);
    assert_eq!(at(&mut choice, 100, &network(&[unlisted], &[PEER])), ip(unlisted));
    assert_eq!(at(&mut choice, 101, &network(&[unlisted, NEW], &[PEER])), ip(NEW));

    let mut choice = member(&before);
    assert_eq!(at(&mut choice, 100, &network(&[OWN, unlisted, NEW], &[PEER])), ip(OWN));
    assert_eq!(at(&mut choice, 101, &network(&[unlisted, NEW], &[PEER])), ip(NEW));
}

#[test]
fn a_bridge_for_containers_never_replaces_an_address() {
    let booting = network(&[DOCKER], &[PEER]);
    let mut choice = member(&booting);
    assert_eq!(at(&mut choice, 100_000, &booting), ip(OWN));
    assert!(!choice.is_settled());
    // An earlier release has announced it.
    let later = network(&[DOCKER, OWN], &[PEER]);
    assert_eq!(AddressChoice::new(&later, Some(ip(DOCKER)), None, Vec::new()).unwrap().current, ip(OWN));
}

#[test]
fn a_card_that_was_quicker_at_the_boot_gives_way_even_hours_later() {
    for answer in [OWN, NEW] {
        let booting = network(&[STORAGE], &[PEER]);
        let mut choice = member(&booting);
        assert_eq!(at(&mut choice, 5, &booting), ip(OWN));
        assert_eq!(at(&mut choice, 15, &booting), ip(STORAGE));
        at(&mut choice, 7_200, &booting);
        let later = routed_by(STORAGE, network(&[STORAGE, answer], &[PEER]));
        let restarted = AddressChoice::new(&later, Some(choice.current), choice.earlier(), Vec::new());
        assert_eq!(restarted.unwrap().current, ip(answer));
        assert_eq!(at(&mut choice, 7_201, &later), ip(answer));
    }
}

#[test]
fn a_host_that_moves_to_another_network_waits_only_briefly() {
    let moved = routed_by(STORAGE, network(&[STORAGE], &[PEER]));
    let mut choice = member(&network(&[OWN], &[PEER]));
    assert_eq!([at(&mut choice, 50, &moved), at(&mut choice, 53, &moved)], [ip(OWN), ip(STORAGE)]);
    assert_eq!(member(&moved).current, ip(STORAGE), "and not at all at its start");
}

#[test]
fn the_other_version_of_ip_stands_in_until_dhcp_answers() {
    let others = [PEER, "fd00::1"];
    let both = network(&[OWN, OWN_V6, "eth1 fd01::5/64"], &others);
    let mut choice = member(&both);
    assert_eq!(choice.second(&both), Some(ip(OWN_V6)));
    assert_eq!(at(&mut choice, 1, &network(&[OWN_V6], &others)), ip(OWN_V6));
    assert_eq!(at(&mut choice, 2, &network(&[NEW, OWN_V6], &others)), ip(NEW));
}
