use super::*;
use cluster_core::{diagnosis::SignKind, ledger::Cause};

const ME: NodeId = NodeId(1);

fn memory(value: f32) -> Vec<Value> {
    vec![Value { metric: Metric::Memory, of: String::new(), value }]
}

fn sign(at: u64, until: Option<u64>) -> Sign {
    let (until, text) = (until.map(WallTime), "so it was".to_owned());
    let (cause, subject) = (Cause::OutOfMemory, String::new());
    Sign { kind: SignKind::Trouble, at: WallTime(at), until, cause, weight: 90, subject, text: text.into() }
}

/// Records for some seconds, one value a second.
fn record(recorder: &Recorder, seconds: std::ops::Range<u64>, value: impl Fn(u64) -> f32) {
    for second in seconds {
        recorder.record(WallTime(second * 1_000), memory(value(second)), Vec::new(), Vec::new());
    }
}

fn peers(nodes: &[u64]) -> impl Iterator<Item = (NodeId, bool)> {
    nodes.iter().map(|node| (NodeId(*node), false))
}

#[test]
fn frames_have_only_what_changed_and_everything_once_a_minute() {
    let recorder = Recorder::new(ME);
    record(&recorder, 0..130, |second| if second < 33 { 40.0 } else { 60.0 });
    let frames = recorder.frames_of(ME);
    assert_eq!(frames.len(), 26, "every five seconds");
    let told: Vec<(u64, f32)> =
        frames.iter().flat_map(|f| f.values.iter().map(|v| (f.at.0 / 1_000, v.value))).collect();
    assert_eq!(told, [(0, 40.0), (35, 60.0), (60, 60.0), (120, 60.0)]);
    recorder.record(WallTime(129_500), memory(60.0), vec![sign(129_000, None)], Vec::new());
    assert_eq!(recorder.frames_of(ME).len(), 27, "a sign doesn't wait");
}

#[test]
fn three_peers_get_every_frame_once_and_a_new_one_begins_with_all_values() {
    let recorder = Recorder::new(ME);
    record(&recorder, 0..20, |_| 40.0);
    let others = [2, 3, 4, 5, 6];
    let mut got = BTreeMap::new();
    for _ in 0..3 {
        for peer in others {
            let frames = recorder.frames_for(NodeId(peer), peers(&others));
            got.entry(peer).or_insert_with(Vec::new).extend(frames.iter().map(|frame| frame.sequence));
        }
    }
    let with: Vec<&Vec<u64>> = got.values().filter(|frames| !frames.is_empty()).collect();
    assert_eq!(with, [&vec![1, 2, 3, 4]; 3]);
    let gone = *got.iter().find(|(_, frames)| !frames.is_empty()).unwrap().0;
    let left: Vec<u64> = others.into_iter().filter(|peer| *peer != gone).collect();
    let new = left.iter().map(|peer| recorder.frames_for(NodeId(*peer), peers(&left)));
    let new: Vec<Vec<Frame>> = new.filter(|frames| !frames.is_empty()).collect();
    assert_eq!(new.len(), 1, "another peer takes its place");
    assert!(new[0][0].full);
}

#[test]
fn a_copy_in_another_zone_is_preferred() {
    let recorder = Recorder::new(ME);
    record(&recorder, 0..1, |_| 40.0);
    for far in 2..9 {
        let peers = (2..9).map(|node| (NodeId(node), node != far));
        assert_eq!(recorder.frames_for(NodeId(far), peers).len(), 1, "{far}");
    }
}

#[test]
fn what_others_keep_is_the_same_and_bounded() {
    let (sender, observer) = (Recorder::new(ME), Recorder::new(NodeId(2)));
    record(&sender, 0..2_000, |second| second as f32 % 90.0);
    loop {
        let frames = sender.frames_for(NodeId(2), peers(&[2]));
        if frames.is_empty() {
            break;
        }
        observer.keep(ME, frames.clone());
        observer.keep(ME, frames);
    }
    let kept = observer.frames_of(ME);
    assert!(kept.len() > 6 && sender.frames_of(ME).ends_with(&kept));
    assert!(sender.frames_of(ME).len() <= 181, "15 minutes");
    for node in 3..200 {
        observer.keep(NodeId(node), vec![Frame { sequence: 1, at: WallTime(node), ..Frame::default() }]);
    }
    assert_eq!(observer.lock().nodes.len(), NODES_MAX);
    assert!(!observer.frames_of(ME).is_empty(), "it is the newest");
}

#[test]
fn the_summary_tells_how_it_was_before_and_what_changed() {
    let recorder = Recorder::new(ME);
    record(&recorder, 0..30, |_| 40.0);
    recorder.record(WallTime(31_000), memory(99.0), vec![sign(30_500, None)], Vec::new());
    recorder.record(WallTime(39_000), memory(99.0), vec![sign(30_500, Some(38_000))], Vec::new());
    let summary = summary(&recorder.frames_of(ME));
    assert_eq!(summary.normal, "memory 40 %");
    assert_eq!(summary.signs, [sign(30_500, Some(38_000))]);
    assert_eq!(summary.through, WallTime(39_000));
}
