//! A timer of the kernel, for loops that wait again and again.

use holdfast_common::clock::TICK;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use std::{io, os::fd::OwnedFd, time::Duration};
use tokio::io::{Interest, unix::AsyncFd};

/// A kernel timer for waits that repeat. tokio groups its timers by 64 ms. So it wakes up once more for nearly each
/// wait to sort a group, and once more when a timer is set that comes before all others.
#[derive(Debug)]
pub struct Alarm {
    timer: AsyncFd<OwnedFd>,
    rings_at: Option<std::time::Instant>,
}

impl Alarm {
    /// Must be called within tokio's runtime.
    ///
    /// # Errors
    /// The kernel gives no timer: this process has too many files open.
    pub fn new() -> io::Result<Self> {
        let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
        let timer = timerfd_create(TimerfdClockId::Monotonic, flags)?;
        // SAFETY: an `OwnedFd` is one open descriptor for as long as it lives.
        let timer = unsafe { AsyncFd::register_with_interest(timer, Interest::READABLE) }?;
        Ok(Self { timer, rings_at: None })
    }

    /// Sets the alarm to `wait` from now, in place of any earlier time. A difference of less than half a tick is
    /// ignored, which saves the system call when nothing has changed.
    pub fn rings_in(&mut self, wait: Duration) {
        let at = std::time::Instant::now() + wait;
        if self.rings_at.is_some_and(|set| set <= at + TICK / 2 && at <= set + TICK / 2) {
            return;
        }
        // Zero would disarm the timer.
        let wait = wait.max(Duration::from_micros(1));
        let it_value = Timespec {
            tv_sec: i64::try_from(wait.as_secs()).unwrap_or(i64::MAX),
            tv_nsec: i64::from(wait.subsec_nanos()),
        };
        let once = Itimerspec { it_interval: Timespec { tv_sec: 0, tv_nsec: 0 }, it_value };
        timerfd_settime(self.timer.get_ref(), TimerfdTimerFlags::empty(), &once)
            .expect("the descriptor is a timer, and the time is valid");
        self.rings_at = Some(at);
    }

    /// Waits until the alarm rings; for ever, if it isn't set. Can be cancelled and called again.
    pub async fn rings(&mut self) {
        loop {
            let Ok(mut ready) = self.timer.readable().await else { return std::future::pending().await };
            let mut rung = [0; 8];
            let read = ready.try_io(|timer| Ok(rustix::io::read(timer.get_ref(), &mut rung)?));
            if matches!(read, Ok(Ok(_))) {
                // The timer rings only once, so another read would find nothing.
                ready.clear_ready();
                self.rings_at = None;
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_alarm_rings_once_at_the_time_set_last() {
        let ms = Duration::from_millis;
        let (mut alarm, began) = (Alarm::new().expect("a timer"), std::time::Instant::now());
        alarm.rings_in(Duration::from_secs(60));
        alarm.rings_in(ms(10));
        alarm.rings_in(ms(140));
        let set = alarm.rings_at;
        alarm.rings_in(ms(150));
        assert_eq!(alarm.rings_at, set, "nearly the same");
        alarm.rings().await;
        assert!((ms(140)..Duration::from_secs(30)).contains(&began.elapsed()), "{:?}", began.elapsed());
        assert!(tokio::time::timeout(ms(100), alarm.rings()).await.is_err(), "once");
        alarm.rings_in(Duration::ZERO);
        alarm.rings().await;
    }
}
