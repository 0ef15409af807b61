//! Rearranges columns of 64-bit numbers before compression: all first bytes, all second bytes, and so on.
//!
//! Zstandard would find one short match in each number. Transposed, their equal bytes form long runs,
//! which it compresses three to seven times as fast. It does not matter where a column begins.
// FORMAT: docs/formats/changes.md, v1

const WORD_BYTES: usize = 8;
const STRIPE_WORDS: usize = 2_048;
pub(crate) const STRIPE_BYTES: usize = STRIPE_WORDS * WORD_BYTES;
/// The distance of sampled bytes. It is odd, so they fall on all places of a number.
const SAMPLE_STEP: usize = 127;

type Stripe = [u8; STRIPE_BYTES];

/// Transposes the stripes that gain by it. Returns a flag for each whole stripe.
pub(crate) fn transpose(bytes: &mut [u8]) -> Vec<u8> {
    let mut flags = Vec::new();
    for stripe in bytes.as_chunks_mut().0 {
        let gains = has_similar_words(stripe);
        if gains {
            to_planes(stripe);
        }
        flags.push(gains.into());
    }
    flags
}

/// Undoes [`transpose`].
pub(crate) fn restore(bytes: &mut [u8], flags: &[u8]) {
    for (stripe, flag) in bytes.as_chunks_mut().0.iter_mut().zip(flags) {
        if *flag != 0 {
            to_words(stripe);
        }
    }
}

/// Returns whether most bytes equal those of the word before. Texts and decimal fractions would grow.
fn has_similar_words(stripe: &Stripe) -> bool {
    let samples = (WORD_BYTES..STRIPE_BYTES).step_by(SAMPLE_STEP);
    2 * samples.clone().filter(|at| stripe[*at] == stripe[at - WORD_BYTES]).count() > samples.len()
}

fn to_planes(stripe: &mut Stripe) {
    let words = *stripe;
    for (at, word) in words.as_chunks::<WORD_BYTES>().0.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        for place in 0..WORD_BYTES {
            stripe[place * STRIPE_WORDS + at] = (word >> (8 * place)) as u8;
        }
    }
}

fn to_words(stripe: &mut Stripe) {
    let planes = *stripe;
    for (at, word) in stripe.as_chunks_mut::<WORD_BYTES>().0.iter_mut().enumerate() {
        for (place, byte) in word.iter_mut().enumerate() {
            *byte = planes[place * STRIPE_WORDS + at];
        }
    }
}
