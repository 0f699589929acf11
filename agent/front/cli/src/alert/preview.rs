//! `holdfast alert preview`: shows the messages that a channel would get. The leader renders them.

use crate::{
    error::CliError,
    session::Session,
    text::{RenderContext, Tone, clean, or_dash, word},
};
use holdfast_proto::v1::{Preview, PreviewChannelRequest, PreviewChannelResponse};

pub async fn run(session: &Session, channel: String, failure_id: Option<u64>) -> Result<(), CliError> {
    let request = PreviewChannelRequest { channel, failure_id };
    let answer = session.connect().await?.preview_channel(request).await?;
    session.answer(&answer, |answer| render(answer, failure_id, session.view))
}

fn render(answer: &PreviewChannelResponse, failure_id: Option<u64>, view: RenderContext) -> String {
    let source = failure_id.map_or_else(|| "a sample".to_owned(), |id| format!("failure {id}"));
    let mut out = format!(
        "{} ({}) would get these messages for {source}:\n",
        or_dash(&answer.channel),
        or_dash(&answer.r#type)
    );
    for message in &answer.messages {
        out.push_str(&render_message(message, view));
    }
    out
}

fn render_message(message: &Preview, view: RenderContext) -> String {
    let status = word(message.status().as_str_name(), "ALERT_STATUS");
    let heading = Tone::Heading.paint(&format!("{status}: {}", clean(&message.title)), view.color);
    let body = message.body.as_deref().map(|body| format!("  body: {}\n", clean(body)));
    format!("\n{heading}\n{}{}", indented(&message.text), body.unwrap_or_default())
}

/// Indents the text. Each line is cleaned by itself, because `clean` would replace line breaks, too.
fn indented(text: &str) -> String {
    text.lines().map(|line| format!("  {}", clean(line)).trim_end().to_owned() + "\n").collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::AlertStatus;

    #[test]
    fn each_message_is_shown_with_its_text_and_its_body() {
        let message = |status: AlertStatus, body: Option<&str>| Preview {
            status: status.into(),
            title: "FIRING NodeDead".into(),
            text: "n4 is dead\n\nby n1 \x1b[2J".into(),
            body: body.map(str::to_owned),
        };
        let answer = PreviewChannelResponse {
            channel: "team".into(),
            r#type: "slack".into(),
            messages: vec![
                message(AlertStatus::Firing, Some("{\"a\":1}")),
                message(AlertStatus::Resolved, None),
            ],
        };
        let view = RenderContext { now_ms: 0, color: false };
        let text = "FIRING NodeDead\n  n4 is dead\n\n  by n1 \u{fffd}[2J\n";
        assert_eq!(
            render(&answer, Some(12), view),
            format!(
                "team (slack) would get these messages for failure 12:\n\nfiring: {text}  body: {{\"a\":1}}\n\nresolved: {text}"
            )
        );
        assert!(
            render(&answer, None, view).starts_with("team (slack) would get these messages for a sample:\n")
        );
    }
}
