//! Draws what operators do to one service, and checks each first start: the service gets every confirmed row, or the
//! decision waits or asks.

use super::{question::merge, *};
use crate::{
    ids::{Generation, NodeId},
    ledger::{
        DataSource, DirectorySummary, FoundDirectory, FoundImage, ImageContent, ImageRank, Inventory,
        Lineage, Loss, VolumeEnd,
    },
    membership::rng::Rng,
};
use std::collections::{BTreeMap, BTreeSet};

const HOSTS: [&str; 4] = ["n0", "n1", "n2", "n3"];
const SERVICES: [&str; 2] = ["shop", "store"];
const PATH: &str = "/srv/shop";
const COPIES: usize = 2;

type Rows = BTreeSet<u64>;

#[derive(Clone)]
struct Image {
    service: &'static str,
    generation: Generation,
    has_led: bool,
    rows: Rows,
}

#[derive(Default)]
struct Machine {
    /// By the id of the volume.
    images: BTreeMap<u64, Image>,
    directory: Rows,
    baseline: Rows,
    records: BTreeMap<u64, Lineage>,
    /// Its last report.
    inventory: Option<Inventory>,
}

#[derive(Default)]
struct World {
    machines: [Machine; HOSTS.len()],
    absent: Option<usize>,
    service: usize,
    /// The volume that runs.
    volume: Option<Lineage>,
    ended: Vec<Lineage>,
    expected: Option<u64>,
    confirmed: Rows,
    /// The source of rows, generations and ids.
    counter: u64,
    history: Vec<String>,
    starts: usize,
}

fn number_of(host: &str) -> usize {
    HOSTS.iter().position(|name| *name == host).unwrap()
}

impl World {
    fn next(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    fn records(&self) -> BTreeMap<u64, Lineage> {
        merge(self.ended.iter().chain(&self.volume).cloned())
    }

    fn primary(&self) -> Option<usize> {
        self.volume.as_ref()?.primary.as_deref().map(number_of)
    }

    /// Each present host records the volumes, and reports what it has.
    fn report(&mut self) {
        let (known, absent) = (self.records(), self.absent);
        for (_, machine) in self.machines.iter_mut().enumerate().filter(|(at, _)| Some(*at) != absent) {
            for (system, lineage) in &known {
                if machine.records.get(system).is_some_and(|own| own.is_newer_than(lineage)) {
                    continue;
                }
                if machine.records.insert(*system, lineage.clone()).is_none() && lineage.end.is_none() {
                    machine.baseline = machine.directory.clone();
                }
            }
            machine.inventory = Some(machine.list());
        }
    }

    /// The copies on the present hosts get these rows, with a new primary.
    fn promote(&mut self, primary: usize, rows: &Rows) {
        let generation = Generation(self.next());
        let volume = self.volume.as_mut().unwrap();
        volume.generation = generation;
        volume.primary = Some(HOSTS[primary].to_owned());
        for host in volume.hosts.iter().map(|name| number_of(name)).filter(|host| Some(*host) != self.absent)
        {
            let image = Image {
                service: SERVICES[self.service],
                generation,
                has_led: host == primary,
                rows: rows.clone(),
            };
            self.machines[host].images.insert(volume.system, image);
        }
    }

    fn end(&mut self, lineage: Lineage, end: VolumeEnd) {
        self.ended.retain(|known| known.system != lineage.system);
        self.ended.push(Lineage { end: Some(end), ..lineage });
    }

    fn question(&self) -> Question<'_> {
        let hosts = self.machines.iter().enumerate().map(|(at, machine)| Host {
            id: NodeId(at as u64),
            name: HOSTS[at],
            presence: if self.absent == Some(at) { Presence::Absent } else { Presence::Answered },
            is_allowed: true,
            can_keep_copy: true,
            runs_unit: false,
            inventory: machine.inventory.as_ref(),
        });
        let reported =
            self.machines.iter().flat_map(|machine| &machine.inventory).flat_map(|found| &found.lineages);
        Question {
            service: SERVICES[self.service],
            path: PATH,
            copies: COPIES,
            expected: self.expected,
            records: merge(self.ended.iter().chain(reported).cloned()),
            hosts: hosts.collect(),
            ..Question::default()
        }
    }

    fn rows_of(&self, source: DataSource) -> Rows {
        match source {
            DataSource::Empty => Rows::new(),
            DataSource::Directory { node, .. } => self.machines[node.0 as usize].directory.clone(),
            DataSource::Image { node, system, .. } => {
                self.machines[node.0 as usize].images[&system].rows.clone()
            }
        }
    }

    fn apply(&mut self, random: &mut Rng) {
        let question = self.question();
        let (decision, earlier) = (question.decide(), question.lineages().cloned().collect::<Vec<_>>());
        self.history.push(format!("apply: {decision:?}"));
        let source = match decision {
            Decision::Start(source) => {
                let is_lossy = matches!(source, DataSource::Image { loss: Loss::Accepted, .. });
                assert!(!is_lossy && self.confirmed.is_subset(&self.rows_of(source)), "{:#?}", self.history);
                self.starts += 1;
                source
            }
            Decision::Wait(_) => return assert!(self.absent.is_some(), "{:#?}", self.history),
            Decision::Ask(_, candidates) => candidates[random.below(candidates.len())].source,
        };
        self.confirmed = self.rows_of(source);
        let is_present = |host: &usize| Some(*host) != self.absent;
        let primary = source.node().map_or_else(|| (0..).find(is_present).unwrap(), |node| node.0 as usize);
        let second = (primary + 1..).map(|host| host % HOSTS.len()).find(is_present).unwrap();
        let system = match source {
            DataSource::Image { system, .. } => system,
            DataSource::Directory { .. } | DataSource::Empty => {
                self.machines[primary].directory.clear();
                self.next()
            }
        };
        for lineage in earlier {
            self.end(lineage, VolumeEnd::Replaced);
        }
        self.ended.retain(|lineage| lineage.system != system);
        self.expected = None;
        self.volume = Some(Lineage {
            program: None,
            also: Vec::new(),
            system,
            service: SERVICES[self.service].to_owned(),
            path: PATH.to_owned(),
            generation: Generation(0),
            primary: None,
            hosts: [primary, second].map(|host| HOSTS[host].to_owned()).into(),
            end: None,
        });
        self.promote(primary, &self.confirmed.clone());
    }

    fn restore_ledger(&mut self) {
        // Nothing tells the new cluster of a directory on an absent host, if no volume has had that host.
        self.absent = None;
        self.report();
        self.expected = self.volume.take().map(|volume| volume.system).or(self.expected);
        self.ended.clear();
        self.machines.iter_mut().for_each(|machine| machine.inventory = None);
    }

    fn step(&mut self, random: &mut Rng) {
        let (action, host) = (random.below(8), random.below(HOSTS.len()));
        let name = match (self.primary(), action) {
            (primary, 0) if primary != Some(host) => {
                self.absent = if self.absent.is_some() { None } else { Some(host) };
                "a host leaves or returns"
            }
            _ if self.absent == Some(host) => return,
            (_, 1) if random.below(3) == 0 => {
                self.restore_ledger();
                "the ledger is restored"
            }
            (None, 2) if self.expected.is_none() => {
                self.service = 1 - self.service;
                "it is renamed"
            }
            (None, 3) => {
                let row = self.next();
                self.machines[host].directory.insert(row);
                self.confirmed.insert(row);
                "it runs by hand"
            }
            (None, _) => {
                self.apply(random);
                "it was applied"
            }
            (Some(primary), 2 | 3) => {
                let row = self.next();
                self.confirmed.insert(row);
                let hosts = &mut self.volume.as_mut().unwrap().hosts;
                if !hosts.contains(HOSTS[host]) {
                    *hosts = [primary, host].map(|host| HOSTS[host].to_owned()).into();
                }
                self.promote(host, &self.confirmed.clone());
                "it moves and writes"
            }
            (Some(primary), 4) => {
                let (volume, row) = (self.volume.take().unwrap(), self.next());
                self.confirmed.insert(row);
                self.machines[primary].directory = self.confirmed.clone();
                self.end(volume, VolumeEnd::GivenBack { host: HOSTS[primary].to_owned() });
                "it is given back, writes, and is deleted"
            }
            (Some(_), _) => {
                let volume = self.volume.take().unwrap();
                self.end(volume, VolumeEnd::Deleted);
                "it is deleted"
            }
        };
        self.history.push(format!("{name} ({})", HOSTS[host]));
        self.report();
    }
}

impl Machine {
    fn list(&self) -> Inventory {
        let image = |(system, image): (&u64, &Image)| {
            let rank = if image.has_led { ImageRank::Led } else { ImageRank::Followed };
            let content =
                Some(ImageContent { generation: Some(image.generation), rank, bytes: 1, modified_s: 0 });
            FoundImage {
                file: format!("{system}.img"),
                service: image.service.to_owned(),
                is_kept: false,
                system: *system,
                content,
            }
        };
        let summary = DirectorySummary {
            entries: 1,
            bytes: 100 * self.directory.iter().map(|row| row * row).sum::<u64>(),
            modified_s: 0,
        };
        let new_files = self.directory.difference(&self.baseline).count() as u64;
        let directory =
            FoundDirectory { path: PATH.to_owned(), summary, new_files, ..FoundDirectory::default() };
        Inventory {
            baselines: self.records.keys().copied().collect(),
            lineages: self.records.values().cloned().collect(),
            images: self.images.iter().map(image).collect(),
            directories: Vec::from_iter((!self.directory.is_empty()).then_some(directory)),
            ..Inventory::default()
        }
    }
}

#[test]
fn no_sequence_of_commands_starts_the_service_without_a_confirmed_row() {
    const SEQUENCES: u64 = 3_000;
    let mut starts = 0;
    for seed in 0..SEQUENCES {
        let mut random = Rng::new(seed);
        let mut world = World { history: vec![format!("seed {seed}")], ..World::default() };
        world.report();
        (0..30).for_each(|_| world.step(&mut random));
        starts += world.starts;
    }
    assert!(starts as u64 > 3 * SEQUENCES, "only {starts} starts needed no operator");
}
