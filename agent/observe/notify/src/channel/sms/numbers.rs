//! Checks the telephone numbers of text messages, and sends one request for each number.

use crate::{
    SendError,
    network::http::{self, Classifier, Request},
    recipients::{self, SettledRecipients},
};
use cluster_core::any_error::{AnyError, bail, format_err};
use futures::future::join_all;
use std::time::Duration;

/// The maximum number of telephone numbers in a channel. A mailing list or a paging system is better for more.
pub const NUMBERS_MAX: usize = 100;
/// A request is given up this much before the attempt times out, so that the outcomes of the other numbers are still
/// reported.
const SPARE: Duration = Duration::from_millis(100);
const MAINLAND: &str = "+86";
/// The length of a number of mainland China without its country code.
const MAINLAND_DIGITS: usize = 11;

/// # Errors
/// There is no number, there are too many, or one is invalid.
pub fn check(numbers: &[String]) -> Result<(), AnyError> {
    if numbers.is_empty() || numbers.len() > NUMBERS_MAX {
        bail!("`to` must have 1 to {NUMBERS_MAX} telephone numbers, not {}", numbers.len());
    }
    match numbers.iter().find(|number| !is_number(number)) {
        None => Ok(()),
        Some(odd) => {
            Err(format_err!("\"{odd}\" in `to` isn't a telephone number: + and 7 to 15 digits are expected"))
        }
    }
}

/// Checks `numbers` for providers without a default country.
///
/// # Errors
/// As `check`, and for a number without its country code.
pub fn check_international(numbers: &[String]) -> Result<(), AnyError> {
    check(numbers)?;
    numbers.iter().find(|number| !number.starts_with('+')).map_or(Ok(()), |number| Err(no_country(number)))
}

/// Checks `numbers` for Chinese clouds, whose approved templates are valid either for mainland China or for all other
/// places.
///
/// # Errors
/// As `check`, for a number without its country code, and for numbers that need different templates.
pub fn check_one_template(numbers: &[String]) -> Result<(), AnyError> {
    check(numbers)?;
    if let Some(number) = numbers.iter().find(|number| !number.starts_with('+') && !is_mainland(number)) {
        return Err(no_country(number));
    }
    let (mainland, abroad) = by_template(numbers);
    match (mainland.first(), abroad.first()) {
        (Some(mainland), Some(abroad)) => Err(format_err!(
            "{mainland} and {abroad} in `to` need different templates, one for mainland China and one for other places; \
             make a channel for each"
        )),
        _ => Ok(()),
    }
}

fn no_country(number: &str) -> AnyError {
    format_err!(
        "\"{number}\" in `to` has no country code; write it with + and the country code, like +8613800000000"
    )
}

/// Whether `text` is a number in E.164, or one without `+` as the provider's own country writes it.
fn is_number(text: &str) -> bool {
    let digits = text.strip_prefix('+').unwrap_or(text);
    (7..=15).contains(&digits.len()) && digits.bytes().all(|b| b.is_ascii_digit()) && !digits.starts_with('0')
}

/// Whether this is a number of mainland China, with or without `+` and the country code.
fn is_mainland(number: &str) -> bool {
    number.starts_with(MAINLAND)
        || (number.len() == MAINLAND_DIGITS && number.starts_with('1'))
        || (number.len() == MAINLAND_DIGITS + 2 && number.starts_with("861"))
}

/// Adds the `+`, and the country code to a number of mainland China without one.
#[must_use]
pub fn international(number: &str) -> String {
    match number {
        _ if number.starts_with('+') => number.to_owned(),
        _ if is_mainland(number) && number.len() == MAINLAND_DIGITS => format!("{MAINLAND}{number}"),
        _ => format!("+{number}"),
    }
}

/// Splits `numbers` into those of mainland China and all others. A request can't contain both.
#[must_use]
pub fn by_template(numbers: &[String]) -> (Vec<String>, Vec<String>) {
    numbers.iter().cloned().partition(|number| is_mainland(number))
}

/// Sends one request for each remaining number, all at the same time. Each takes at most `within`.
///
/// # Errors
/// A request can't be built, or a number was refused.
pub async fn send_each(
    all: &[String],
    settled: &SettledRecipients,
    within: Duration,
    request: impl Fn(&str) -> Result<Request, SendError>,
    classify: Classifier,
) -> Result<String, SendError> {
    let within = within.saturating_sub(SPARE);
    let requests: Vec<(String, Request)> = recipients::remaining(all, settled)
        .into_iter()
        .map(|to| request(&to).map(|request| (to, request)))
        .collect::<Result<_, _>>()?;
    let one = async |(to, request): (String, Request)| {
        let sent =
            tokio::time::timeout(within, http::exchange(&request.clone().within(within), None, classify))
                .await;
        let outcome = sent.unwrap_or_else(|_| Err(SendError::no_answer(&http::host(&request.url), within)));
        (to, outcome.map(|_| ()))
    };
    recipients::combine_outcomes("numbers", all, settled, join_all(requests.into_iter().map(one)).await)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(numbers: &[&str]) -> Vec<String> {
        numbers.iter().map(|number| (*number).to_owned()).collect()
    }

    #[test]
    fn invalid_numbers_are_refused() {
        for good in ["+8613800000000", "13800000000", "+15005550006"] {
            check(&of(&[good])).unwrap();
        }
        for bad in ["", "+", "12345", "+86 138", "ops@example.org", "0123456789", "+1234567890123456"] {
            let why = check(&of(&[bad])).unwrap_err().to_string();
            assert!(why.contains(&format!("\"{bad}\"")), "{why}");
        }
        assert!(check(&[]).is_err() && check(&vec!["13800000000".to_owned(); 101]).is_err());
    }

    #[test]
    fn numbers_need_a_country_code() {
        check_international(&of(&["+15005550006"])).unwrap();
        assert!(
            check_international(&of(&["5005550006"])).unwrap_err().to_string().contains("\"5005550006\"")
        );
        for mainland in ["13800000000", "8613800000000", "+8613800000000"] {
            check_one_template(&of(&[mainland])).unwrap();
            assert_eq!(international(mainland), "+8613800000000");
        }
        check_one_template(&of(&["+85212345678", "+15005550006"])).unwrap();
        assert!(
            check_one_template(&of(&["85212345678"])).unwrap_err().to_string().contains("has no country")
        );
        let mixed = check_one_template(&of(&["13800000000", "+85212345678"])).unwrap_err().to_string();
        assert!(mixed.contains("need different templates"), "{mixed}");
    }
}
