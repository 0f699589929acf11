use super::*;
use proptest::prelude::*;
use std::{fs, io::Write as _, path::Path};

fn roots(directory: &Path) -> Roots {
    Roots { kmsg: directory.join("kmsg"), ..Roots::default() }
}

fn texts(log: &mut KernelLog) -> Vec<String> {
    log.read().records.into_iter().map(|record| record.text).collect()
}

#[test]
fn reading_continues_where_it_ended() {
    let directory = tempfile::tempdir().unwrap();
    let roots = roots(directory.path());
    fs::write(&roots.kmsg, "6,1,10,-;old\n").unwrap();
    let mut log = KernelLog::open(&roots, Duration::ZERO).unwrap();
    assert_eq!(log.read(), Records::default());
    let mut file = fs::OpenOptions::new().append(true).open(&roots.kmsg).unwrap();
    file.write_all(
        b"3,2,5140900,-;I/O error, dev sda\n SUBSYSTEM=block\n DEVICE=b8:0\n30,3,5140901,-;started\n4,4,",
    )
    .unwrap();
    let record = |level, is_kernel, micros, text: &str| Record {
        at: Duration::from_micros(micros),
        level,
        is_kernel,
        text: text.to_owned(),
    };
    let expected = [
        record(Level::Error, true, 5_140_900, "I/O error, dev sda"),
        record(Level::Info, false, 5_140_901, "started"),
    ];
    assert_eq!(log.read(), Records { records: expected.into(), lost: 0 });
    assert!(texts(&mut log).is_empty());
    file.write_all(b"7,-;the rest of a line\n4,9,8,-;later\n").unwrap();
    let records = log.read();
    assert_eq!(records.records.len(), 2);
    assert_eq!(records.lost, 4, "5 to 8");
}

#[test]
fn a_pipe_can_be_followed() {
    let directory = tempfile::tempdir().unwrap();
    let roots = roots(directory.path());
    rustix::fs::mkfifoat(rustix::fs::CWD, &roots.kmsg, Mode::RUSR | Mode::WUSR).unwrap();
    let mut log = KernelLog::open(&roots, Duration::ZERO).unwrap();
    assert!(texts(&mut log).is_empty(), "nobody writes yet");
    let mut pipe = fs::OpenOptions::new().write(true).open(&roots.kmsg).unwrap();
    assert!(texts(&mut log).is_empty(), "nothing was written yet");
    pipe.write_all(b"4,1,1,-;a\n").unwrap();
    assert_eq!(texts(&mut log), ["a"]);
}

#[test]
fn it_can_start_with_recent_messages() {
    let directory = tempfile::tempdir().unwrap();
    let roots = roots(directory.path());
    let now = Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::Monotonic)).unwrap();
    let message = |seconds, text| {
        format!("4,1,{},-;{text}\n", now.saturating_sub(Duration::from_secs(seconds)).as_micros())
    };
    fs::write(&roots.kmsg, message(50, "old") + &message(20, "recent")).unwrap();
    assert_eq!(texts(&mut KernelLog::open(&roots, Duration::from_secs(30)).unwrap()), ["recent"]);
}

#[test]
fn lines_in_parts_are_joined() {
    let directory = tempfile::tempdir().unwrap();
    let roots = roots(directory.path());
    fs::write(&roots.kmsg, "4,1,0,c;a: \n4,2,0,+;b\n4,3,0,-;c\n").unwrap();
    assert_eq!(texts(&mut KernelLog::open(&roots, Duration::from_secs(1 << 40)).unwrap()), ["a: b", "c"]);
}

#[test]
fn escapes_are_decoded_unless_a_terminal_would_obey_them() {
    assert_eq!(unescape(br"a\x5cb\x0ac \xc3\xa4 \x1b[2J \x"), "a\\b\nc ä \\x1b[2J \\x");
}

#[test]
fn a_long_log_is_read_in_several_steps() {
    let directory = tempfile::tempdir().unwrap();
    let roots = roots(directory.path());
    let lines: String = (0..5_000).map(|i| format!("4,{i},0,-;x\n")).collect();
    fs::write(&roots.kmsg, lines).unwrap();
    let mut log = KernelLog::open(&roots, Duration::from_secs(1 << 40)).unwrap();
    let counts: Vec<usize> =
        std::iter::from_fn(|| Some(log.read().records.len()).filter(|n| *n > 0)).collect();
    assert!(counts.len() > 1 && counts.iter().sum::<usize>() == 5_000, "{counts:?}");
}

#[test]
fn the_error_says_what_to_do() {
    let directory = tempfile::tempdir().unwrap();
    let error = KernelLog::open(&roots(directory.path()), Duration::ZERO).err().unwrap().to_string();
    assert!(error.contains("/kmsg: No such file") && error.contains("as root"), "{error}");
}

proptest! {
    #[test]
    fn no_line_makes_it_panic(line in prop::collection::vec(any::<u8>(), 0..60), text in r"[0-9,;\\x+ -]{0,40}") {
        Message::parse(&line);
        Message::parse(text.as_bytes());
    }
}

#[test]
fn messages_about_loop_devices_are_recognised() {
    assert!(names_loop_device("I/O error, dev loop10, sector 8 op 0x1:(WRITE)"));
    assert!(names_loop_device("Aborting journal on device loop3-8."));
    assert!(!names_loop_device("I/O error, dev sda, sector 8 op 0x1:(WRITE)"));
    assert!(!names_loop_device("Out of memory: Killed process 7 (event-loop)"));
}
