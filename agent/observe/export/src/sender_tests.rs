use super::*;
use crate::{Records, record::tests::record};
use cluster_core::ledger::Setting;
use std::{
    collections::VecDeque,
    io::{Read as _, Write as _},
    net::TcpListener,
    sync::{Arc, Mutex},
    thread,
};

/// Records that wait, and those that were done.
#[derive(Clone, Default)]
struct Queue(Arc<Mutex<(VecDeque<Record>, Vec<String>)>>);

impl Source for Queue {
    type Mark = usize;

    async fn next(&mut self, most: usize) -> Batch<usize> {
        loop {
            let records: Vec<Record> = self.0.lock().unwrap().0.iter().take(most).cloned().collect();
            if !records.is_empty() {
                return Batch { mark: records.len(), records };
            }
            sleep(Duration::from_millis(5)).await;
        }
    }

    fn done(&mut self, mark: usize) {
        let (waiting, done) = &mut *self.0.lock().unwrap();
        done.extend(waiting.drain(..mark).map(|record| record.id));
    }
}

/// Answers each request with what `answer` makes of its body: a status and a body.
fn server(answer: impl Fn(&str) -> (u16, String) + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let (mut text, mut part) = (String::new(), [0; 65_536]);
            let is_whole = |text: &str| {
                let (head, body) = text.split_once("\r\n\r\n")?;
                let length = head.lines().find_map(|line| line.strip_prefix("content-length: "))?;
                (body.len() >= length.parse().ok()?).then(|| body.to_owned())
            };
            let body = loop {
                let read = stream.read(&mut part).unwrap();
                if read == 0 {
                    break None;
                }
                text += &String::from_utf8_lossy(&part[..read]);
                if let Some(body) = is_whole(&text) {
                    break Some(body);
                }
            };
            let Some(body) = body else { continue };
            let (status, body) = answer(&body);
            let length = body.len();
            write!(
                stream,
                "HTTP/1.1 {status} x\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n{body}"
            )
            .unwrap();
        }
    });
    format!("http://{address}")
}

fn export(url: String) -> Export {
    Export {
        name: "es".to_owned(),
        type_name: "elasticsearch",
        records: Records::ALL.into(),
        workloads: [].into(),
        timeout: Duration::from_secs(5),
        settings: [("url".to_owned(), Setting::Text(url))].into(),
    }
}

/// Sends these records until all are done. Returns their ids in order, and the counters.
async fn send_all(export: Export, ids: &[&str]) -> (Vec<String>, crate::Numbers) {
    let queue = Queue::default();
    queue.0.lock().unwrap().0.extend(ids.iter().map(|id| record(id)));
    let counters = Arc::new(Counters::default());
    let (source, counted) = (queue.clone(), counters.clone());
    let sending = tokio::spawn(async move { run(&export, source, &counted).await });
    let all_done = async {
        while queue.0.lock().unwrap().1.len() < ids.len() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(20), all_done).await.expect("all records are sent or given up");
    sending.abort();
    let done = queue.0.lock().unwrap().1.clone();
    (done, counters.get())
}

fn created(body: &str) -> (u16, String) {
    let items: Vec<&str> = body.lines().step_by(2).map(|_| "{\"create\":{\"status\":201}}").collect();
    (200, format!("{{\"errors\":false,\"items\":[{}]}}", items.join(",")))
}

#[tokio::test]
async fn a_receiver_that_is_overloaded_gets_the_records_again() {
    let asked = Mutex::new(0);
    let url = server(move |body| {
        let mut asked = asked.lock().unwrap();
        *asked += 1;
        if *asked == 1 { (503, "busy".to_owned()) } else { created(body) }
    });
    let (done, numbers) = send_all(export(url), &["a", "b", "c"]).await;
    assert_eq!(done, ["a", "b", "c"]);
    assert_eq!((numbers.sent, numbers.lost.len(), numbers.trouble), (3, 0, None));
}

#[tokio::test]
async fn only_the_record_that_makes_requests_fail_is_given_up() {
    let url = server(|body| if body.contains("\"bad\"") { (400, "no".to_owned()) } else { created(body) });
    let (done, numbers) = send_all(export(url), &["a", "b", "bad", "c", "d"]).await;
    assert_eq!(done, ["a", "b", "bad", "c", "d"]);
    assert_eq!((numbers.sent, numbers.lost[&Reason::Refused]), (4, 1));
}

#[tokio::test]
async fn a_receiver_that_begins_to_refuse_everything_costs_few_records() {
    let taken = Mutex::new(0);
    let url = server(move |body| {
        let mut taken = taken.lock().unwrap();
        *taken += 1;
        if *taken == 1 { created(body) } else { (400, "another service listens here now".to_owned()) }
    });
    let (queue, counters) = (Queue::default(), Counters::default());
    queue.0.lock().unwrap().0.extend((0..BATCH_RECORDS + 100).map(|n| record(&format!("r{n}"))));
    let export = export(url);
    let sending = run(&export, queue.clone(), &counters);
    assert!(timeout(Duration::from_secs(3), sending).await.is_err());
    let numbers = counters.get();
    assert_eq!((numbers.sent, numbers.lost[&Reason::Refused]), (BATCH_RECORDS as u64, GIVEN_UP_MAX as u64));
    assert!(numbers.trouble.is_some());
}

#[tokio::test]
async fn a_record_that_makes_the_receiver_fail_doesnt_hold_up_the_others() {
    let url = server(|body| if body.contains("\"bad\"") { (500, "panic".to_owned()) } else { created(body) });
    let (queue, counters, export) = (Queue::default(), Counters::default(), export(url));
    queue.0.lock().unwrap().0.extend(["a", "bad", "b", "c"].map(record));
    let sending = run_with(Duration::from_millis(2), &export, queue.clone(), &counters);
    assert!(timeout(Duration::from_secs(4), sending).await.is_err());
    assert_eq!(queue.0.lock().unwrap().1, ["a", "bad", "b", "c"]);
    let numbers = counters.get();
    assert_eq!((numbers.sent, numbers.lost[&Reason::Refused], numbers.trouble), (3, 1, None));
}

#[tokio::test]
async fn a_collector_gets_records_again_only_after_the_answers_that_otlp_names() {
    for (status, refused) in [(500, 1), (503, 0)] {
        let failed = Mutex::new(0);
        let url = server(move |body| {
            let mut failed = failed.lock().unwrap();
            let fails = body.contains("faulty") && (status == 500 || *failed == 0);
            *failed += i32::from(fails);
            (if fails { status } else { 200 }, String::new())
        });
        let (_, numbers) = send_all(Export { type_name: "otlp", ..export(url) }, &["a", "faulty", "b"]).await;
        assert_eq!((numbers.sent, numbers.lost.values().sum::<u64>()), (3 - refused, refused), "{status}");
    }
}

/// As after a restart of the agent: the oldest record is one that the receiver will never take.
#[tokio::test]
async fn the_first_record_of_all_can_be_given_up() {
    let url = server(|body| if body.contains("\"bad\"") { (400, "no".to_owned()) } else { created(body) });
    let (done, numbers) = send_all(export(url), &["bad", "a", "b"]).await;
    assert_eq!(done, ["bad", "a", "b"]);
    assert_eq!((numbers.lost[&Reason::Refused], numbers.trouble), (1, None));
}

#[tokio::test]
async fn nothing_is_given_up_before_the_receiver_has_taken_anything() {
    let url = server(|_| (400, "this port speaks HTTPS".to_owned()));
    let queue = Queue::default();
    queue.0.lock().unwrap().0.push_back(record("a"));
    let (counters, export) = (Counters::default(), export(url));
    let sending = run(&export, queue.clone(), &counters);
    assert!(timeout(Duration::from_millis(600), sending).await.is_err());
    let (numbers, waiting) = (counters.get(), queue.0.lock().unwrap().0.len());
    assert_eq!((numbers.lost.len(), waiting), (0, 1));
    let (since, why) = numbers.trouble.clone().unwrap();
    assert!(why.contains("this port speaks HTTPS"), "{why}");
    let later = cluster_core::time::WallTime(since.0 + 60_000);
    let notes = numbers.notes(later, ("es", "n1"), "es:9200");
    assert!(
        notes[0].starts_with("The export es of n1 could send nothing to es:9200 for 1 min: "),
        "{notes:?}"
    );
}
