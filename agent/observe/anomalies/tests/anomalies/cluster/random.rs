//! Random numbers that are the same in every run.

#[derive(Clone)]
pub struct Random(u64);

impl Random {
    pub fn new(seed: u64) -> Random {
        Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    /// Evenly distributed from 0 to 1.
    pub fn even(&mut self) -> f64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) as f64 / (1u64 << 53) as f64
    }

    /// About normally distributed, with a standard deviation of 1.
    pub fn normal(&mut self) -> f64 {
        (self.even() + self.even() + self.even() + self.even() - 2.0) * 3f64.sqrt()
    }
}

/// Noise that remembers: each value is near the last one.
#[derive(Clone, Default)]
pub struct Drift(f64);

impl Drift {
    /// The next value after a share of the time in which it forgets itself. Its standard deviation is 1.
    pub fn next(&mut self, random: &mut Random, share: f64) -> f64 {
        let keep = (-share).exp();
        self.0 = self.0 * keep + random.normal() * (1.0 - keep * keep).sqrt();
        self.0
    }
}
