//! What the name of a column or the label of a row says. Each list has its words in lower case.

/// Names of the column with times, the most telling first.
const TIMES: &str =
    "timestamp datetime date_time time date ds ts at _time clock epoch unixtime timegenerated t when created";
/// Words for times and dates in languages whose dates begin with the day.
const DAY_FIRST_TIMES: &str = "zeit zeitstempel zeitpunkt uhrzeit datum heure horodatage temps jour fecha hora tiempo \
                               ora orario horário tijd tijdstip tid czas время дата";
const EAST_ASIAN_TIMES: [&str; 7] = ["时间", "日期", "時間", "日時", "時刻", "시간", "날짜"];
/// With one of these words, a name isn't that of a column with times.
const NO_TIMES: &str = "zone series range grain granularity response cpu elapsed wait total avg idle";
const HOURS: &str = "hour hr stunde heure hora ora uur 小时 时";
/// Names of the column with values, the most telling first.
const VALUES: &str =
    "value y val _value average avg value_avg wert messwert valeur valor valore waarde значение 数值 值 値";
/// Names of columns whose numbers aren't measured.
const IDS: &str = "id # no no. nr nr. n° index idx row rownum seq ns itemid hostid eventid pid table interval year \
                   month day 序号 编号";
const SERIES: &str = "host hostname server node instance machine computer device dev iface interface disk mount series \
                      metric measurement field item key name tags sensor service pod container job target resource \
                      rechner hôte serveur servidor 主机 主机名 服务器 实例 指标";
const TOTALS: &str = "total totals subtotal sum average avg mean median min minimum max maximum count summe gesamt \
                      gesamtergebnis ergebnis mittelwert durchschnitt somme moyenne totale totaal suma promedio итого \
                      合计 总计 小计 平均 平均值 合計";
const VALUES_OF_DAY_FIRST: &str = "wert messwert valeur valor valore waarde значение";

fn has(list: &str, word: &str) -> bool {
    list.split(' ').any(|known| known == word)
}

/// The words of a name in lower case: `createdAt (UTC)` has `created`, `at` and `utc`.
fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut after_lower = false;
    for c in name.chars() {
        if after_lower && c.is_uppercase() {
            spaced.push(' ');
        }
        after_lower = c.is_lowercase();
        spaced.extend(c.to_lowercase());
    }
    spaced.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// How surely this names a column with times: 0 is surest.
pub(super) fn time_rank(name: &str) -> Option<usize> {
    let lower = name.to_lowercase();
    TIMES.split(' ').position(|known| known == lower).or_else(|| {
        let words = words(name);
        let is_time = |word: &String| has(TIMES, word) || has(DAY_FIRST_TIMES, word);
        let is_named = words.iter().any(is_time) || is_east_asian(name) || is_perfmon(name);
        (is_named && !words.iter().any(|word| has(NO_TIMES, word))).then_some(TIMES.len())
    })
}

/// Whether the whole name is a word for times, and not only a part of it.
pub(super) fn is_time(name: &str) -> bool {
    let lower = name.to_lowercase();
    has(TIMES, &lower) || has(DAY_FIRST_TIMES, &lower) || EAST_ASIAN_TIMES.contains(&name)
}

pub(super) fn is_hour(name: &str) -> bool {
    has(HOURS, &name.to_lowercase())
}

pub(super) fn value_rank(name: &str) -> Option<usize> {
    let lower = name.to_lowercase();
    VALUES.split(' ').position(|known| known == lower)
}

pub(super) fn is_id(name: &str) -> bool {
    let lower = name.to_lowercase();
    has(IDS, &lower) || lower.starts_with("unnamed: ") || words(name).last().is_some_and(|last| last == "id")
}

/// Whether the name says that the column tells series apart: `host`, `itemid`, `Metric name`, `_field`.
pub(super) fn is_series(name: &str) -> bool {
    let joined = words(name).concat();
    let stem = joined.strip_suffix("id").or_else(|| joined.strip_suffix("name"));
    has(SERIES, &joined) || stem.is_some_and(|stem| has(SERIES, stem))
}

/// Whether this labels a row that sums up others: `Total`, `Grand total`, `Average:`.
pub(super) fn is_total(label: &str) -> bool {
    words(label).iter().any(|word| has(TOTALS, word))
}

/// Whether this labels the row with the names, among the rows that CloudWatch and Google Cloud write above the data.
pub(super) fn is_label_row(label: &str) -> bool {
    ["label", "full label", "timeseries id"].iter().any(|known| label.eq_ignore_ascii_case(known))
}

/// Whether the name is in a language with the day before the month, and with decimal commas.
pub(super) fn is_continental(name: &str) -> bool {
    words(name).iter().any(|word| has(DAY_FIRST_TIMES, word) || has(VALUES_OF_DAY_FIRST, word))
}

pub(super) fn is_east_asian(name: &str) -> bool {
    EAST_ASIAN_TIMES.iter().any(|word| name.contains(word))
}

/// Whether this is the first cell of a file of Windows' Performance Monitor.
pub(super) fn is_perfmon(name: &str) -> bool {
    name.starts_with("(PDH-")
}
