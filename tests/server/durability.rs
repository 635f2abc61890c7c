//! Durability: the real binary under load while it is killed, loses power, fills its disk or cannot sync it.
//! The replies that clients got are compared with what is stored.

mod crash;
mod full_disk;
mod outcome;
mod race;
mod space;
mod value;
mod verify;
mod writer;

pub use onggi_harness::disk;
