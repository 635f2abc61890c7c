//! Sends the packets of a node through a program that delays them, limits their rate, and drops some.
//! It works on packets, not connections: TCP itself sees the delay and the loss, and cuts still work. The kernel's
//! `netem` would do the same, but many kernels are built without it.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use super::ip;

/// The source of the relay. Packets arrive through a TUN device and leave through the real device after the delay.
/// Packets that would be queued for too long are dropped, as on a real link.
const RELAY: &str = "import collections, fcntl, os, random, select, socket, struct, sys, time
DELAY, LOST, BYTES_PER_SECOND = (float(argument) for argument in sys.argv[1:])
PACKETS_MAX, QUEUE_SECONDS_MAX, TUNSETIFF, IFF_TUN_NO_PI = 20000, 0.2, 0x400454CA, 0x1001
tun = os.open('/dev/net/tun', os.O_RDWR | os.O_NONBLOCK)
fcntl.ioctl(tun, TUNSETIFF, struct.pack('16sH22x', b'relay0', IFF_TUN_NO_PI))
wire = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
wire.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b'node0')
print('ready', flush=True)
late, free = collections.deque(), 0
while True:
    wait = max(0, late[0][0] - time.monotonic()) if late else None
    if select.select([tun], [], [], wait)[0]:
        try:
            for _ in range(64):
                packet = os.read(tun, 65536)
                now = time.monotonic()
                turn = max(now, free)
                has_room = len(late) < PACKETS_MAX and turn - now < QUEUE_SECONDS_MAX
                if packet[0] >> 4 == 4 and has_room and random.random() >= LOST:
                    free = turn + len(packet) / BYTES_PER_SECOND
                    late.append((free + DELAY, packet))
        except BlockingIOError:
            pass
    while late and late[0][0] <= time.monotonic():
        packet = late.popleft()[1]
        try:
            wire.sendto(packet, (socket.inet_ntoa(packet[16:20]), 0))
        except OSError:
            pass
";
const DEVICE: &str = "relay0";

/// Properties of a slow or lossy link.
#[derive(Clone, Copy)]
pub struct BadLink {
    pub delay: Duration,
    pub lost_per_mille: u32,
    /// `INFINITY` means no limit.
    pub bytes_per_second: f64,
}

impl BadLink {
    /// A link without faults, as a base for others.
    pub const GOOD: Self = Self { delay: Duration::ZERO, lost_per_mille: 0, bytes_per_second: f64::INFINITY };
}

pub struct Relay {
    program: Child,
}

impl Relay {
    /// Returns `None` if this machine has no TUN devices or no Python.
    pub fn new(space: &str, subnet: &str, address: &str, link: BadLink) -> Option<Self> {
        let parts = [link.delay.as_secs_f64(), f64::from(link.lost_per_mille) / 1000.0, link.bytes_per_second];
        let mut command = Command::new("ip");
        command.args(["netns", "exec", space, "python3", "-c", RELAY]).args(parts.map(|part| part.to_string()));
        let mut program = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().ok()?;
        let mut greeting = String::new();
        let _ = BufReader::new(program.stdout.take()?).read_line(&mut greeting);
        let relay = Self { program };
        let made = greeting == "ready\n"
            && ip(&["-n", space, "link", "set", DEVICE, "up"])
            && ip(&["-n", space, "route", "add", subnet, "dev", DEVICE, "src", address]);
        made.then_some(relay)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        // This also removes the device, and with it the route.
        let _ = self.program.kill();
        let _ = self.program.wait();
    }
}
