//! How `--part 2/8` divides the seeds of a sweep among machines.

use lab::seed_slice::SeedSlice;

#[test]
fn seed_slices_cover_each_seed_once() {
    // The cases: an even split, a remainder, more slices than seeds, and a risk of overflow.
    for (first, count, of) in [(1, 1000, 8), (5, 7, 3), (1, 3, 8), (0, u64::MAX, 7)] {
        let mut next = first;
        for number in 1..=of {
            let seeds = SeedSlice { number, of }.seeds(first, count);
            assert_eq!(seeds.start, next);
            assert!((count / of..=count / of + 1).contains(&(seeds.end - seeds.start)));
            next = seeds.end;
        }
        assert_eq!(next, first + count);
    }
}

#[test]
fn a_slice_is_a_fraction_from_the_first_to_the_last() {
    assert_eq!("2/8".parse(), Ok(SeedSlice { number: 2, of: 8 }));
    for bad in ["0/8", "9/8", "2", "a/b", "1/0", ""] {
        assert!(bad.parse::<SeedSlice>().unwrap_err().contains("like 2/8"), "{bad}");
    }
}
