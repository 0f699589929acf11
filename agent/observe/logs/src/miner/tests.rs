use super::*;

fn texts(messages: &[&str]) -> Vec<String> {
    let mut miner = Miner::default();
    for message in messages {
        miner.add(message);
    }
    let mut texts: Vec<_> = miner.templates().map(Template::text).collect();
    texts.sort();
    texts
}

#[test]
fn finds_variables_by_their_characters() {
    for (first, second, text) in [
        ("took 12 ms", "took 3.5 s", "took <*>"),
        ("from 10.0.0.1:80", "from 10.0.0.2:81", "from <*>"),
        ("open /a/b", "open /c.txt", "open <*>"),
        ("ids [1, 2, 3]", "ids [4]", "ids [<*>]"),
        ("user=bob id=", "user=bob id=7", "user=bob id=<*>"),
        ("at Sun Dec 04 20:32:37 2005", "at Mon Jan  2 03:04:05 UTC 2006", "at <*>"),
        ("is full: true now", "is full: false now", "is full: <*> now"),
        ("mac ff:ee:dd:aa:bb:cc is", "mac 00:11:22:33:44:55 is", "mac <*> is"),
        ("GET /a?b=c&d=e ok", "GET /f ok", "GET <*> ok"),
        ("mail to a@b.c", "mail to d@e.f", "mail to <*>"),
        ("may read,write it", "may read,write,list it", "may <*> it"),
        ("cf. db.example.com now", "cf. mail.example.org now", "cf. <*> now"),
        ("flag is......0 here", "flag is......1 here", "flag is......<*> here"),
    ] {
        assert_eq!(texts(&[first, second]), [text]);
    }
}

#[test]
fn tells_statements_apart() {
    for messages in [
        ["state is UP", "state is DOWN"],
        ["read failed: no such file", "read failed: permission denied"],
        ["job started", "job ended"],
        ["reason = EOF", "reason = reset"],
        ["I/O error", "IO error"],
    ] {
        let mut expected = messages;
        expected.sort();
        assert_eq!(texts(&messages), expected);
    }
}

#[test]
fn finds_words_that_vary() {
    let names = ["ann", "bob", "cy", "dot", "ed", "flo"];
    let places = ["rome", "oslo", "lima", "bern", "cork", "kyiv"];
    let logins: Vec<_> = names.iter().map(|name| format!("login of {name} was denied")).collect();
    let trips: Vec<_> =
        names.iter().zip(places).map(|(name, place)| format!("sent {name} by train to {place}")).collect();
    let notes: Vec<_> = names
        .iter()
        .enumerate()
        .map(|(n, name)| format!("saved note \"{}\" now", [*name].repeat(n + 1).join(" ")))
        .collect();
    let mut miner = Miner::default();
    let messages: Vec<_> = logins.iter().chain(&trips).chain(&notes).collect();
    let ids: Vec<_> = messages.iter().map(|message| miner.add(message)).collect();
    miner.join_similar();
    let mut texts: Vec<_> = miner.templates().map(|template| (template.text(), template.count)).collect();
    texts.sort();
    let expected = ["login of <*> was denied", "saved note \"<*>\" now", "sent <*> by train to <*>"];
    assert_eq!(texts, expected.map(|text| (text.to_owned(), 6)));
    assert_eq!(miner.current(ids[0]), miner.current(ids[5]), "old ids lead to the joined template");
    assert_eq!(miner.add("sent gus by train to riga"), miner.current(ids[6]), "new words fit in");
}

#[test]
fn a_number_in_place_of_a_word_makes_it_a_variable() {
    assert_eq!(texts(&["login of ann was denied", "login of 4711 was denied"]), ["login of <*> was denied"]);
    assert_eq!(texts(&["login of 4711 was denied", "login of ann was denied"]), ["login of <*> was denied"]);
}

#[test]
fn shows_values_that_never_change() {
    let mut miner = Miner::default();
    for id in 0..20 {
        miner.add(&format!("request {id} over HTTP2 from port 443"));
    }
    assert_eq!(
        miner.templates().next().map(Template::text).as_deref(),
        Some("request <*> over HTTP2 from port 443")
    );
    miner.add("request 21 over HTTP2 from port 80");
    assert_eq!(
        miner.templates().next().map(Template::text).as_deref(),
        Some("request <*> over HTTP2 from port <*>")
    );
}

#[test]
fn drops_the_least_used_templates() {
    let mut miner = Miner::new(Limits { templates: 8, shapes: 64, old_ids: 64 });
    let word = |n: u8| String::from_utf8(vec![b'a' + n; 3]).unwrap();
    for n in 0..20 {
        for _ in 0..=n % 10 {
            miner.add(&word(n));
        }
    }
    assert!(miner.templates().count() <= 9);
    assert!(miner.templates().any(|template| template.text() == word(9)), "often used");
    let rest = miner.get(OTHER).expect("some were dropped");
    assert_eq!(rest.text(), "<*>");
    assert_eq!(miner.templates().map(|template| template.count).sum::<u64>(), 110);
}
