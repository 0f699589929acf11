//! Does a piece of work once for all callers that wait for it.

use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared},
};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::oneshot;

/// The answer of a round. `None`: its task has panicked or was cancelled.
pub type Round<T> = Shared<BoxFuture<'static, Option<T>>>;

/// Work that is done in rounds, one at a time. A round serves all callers that arrived before it began, so it sees
/// everything that happened before their calls.
pub struct Rounds<T: Clone> {
    /// The round that hasn't begun yet.
    next: Arc<Mutex<Option<Round<T>>>>,
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl<T: Clone> Default for Rounds<T> {
    fn default() -> Self {
        Self { next: Arc::default(), turn: Arc::default() }
    }
}

impl<T: Clone + Send + Sync + 'static> Rounds<T> {
    /// Joins the next round. Begins it with `work` once the present one has ended.
    pub fn join(&self, work: impl Future<Output = T> + Send + 'static) -> Round<T> {
        let mut next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(round) = &*next {
            return round.clone();
        }
        let (done, answer) = oneshot::channel();
        let (waiting, turn) = (self.next.clone(), self.turn.clone());
        // A task, so that the round goes on if the caller that began it stops waiting.
        tokio::spawn(async move {
            let _turn = turn.lock().await;
            drop(waiting.lock().unwrap_or_else(PoisonError::into_inner).take());
            let _all_have_left = done.send(work.await);
        });
        let round = answer.map(Result::ok).boxed().shared();
        *next = Some(round.clone());
        round
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};

    #[tokio::test]
    async fn a_round_serves_only_callers_that_came_before_it() {
        let (rounds, begun) = (Rounds::default(), Arc::new(AtomicU32::new(0)));
        let (go, wait) = tokio::sync::watch::channel(false);
        let join = || {
            let (begun, mut wait) = (begun.clone(), wait.clone());
            rounds.join(async move {
                let number = begun.fetch_add(1, Ordering::Relaxed) + 1;
                let _gone = wait.wait_for(|go| *go).await;
                number
            })
        };
        let first = [join(), join()];
        while begun.load(Ordering::Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
        let later = [join(), join(), join()];
        go.send_replace(true);
        for round in first {
            assert_eq!(round.await, Some(1));
        }
        for round in later {
            assert_eq!(round.await, Some(2));
        }
        assert_eq!(begun.load(Ordering::Relaxed), 2);
    }
}
