//! A packet socket that receives LLDP frames on all interfaces.

#![expect(
    unsafe_code,
    reason = "packet addresses and memberships have no safe wrapper in the crates we use"
)]

use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

const ETHER_TYPE: u16 = 0x88cc;

/// The nearest-bridge multicast address.
const GROUP: [u8; 8] = [0x01, 0x80, 0xc2, 0x00, 0x00, 0x0e, 0, 0];

pub(super) struct Socket(OwnedFd);

impl Socket {
    pub(super) fn open() -> io::Result<Self> {
        // SAFETY: the call takes no pointer.
        let descriptor = unsafe {
            libc::socket(
                libc::AF_PACKET,
                libc::SOCK_DGRAM | libc::SOCK_CLOEXEC,
                ETHER_TYPE.to_be().into(),
            )
        };
        if descriptor < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the descriptor is open, and nothing else owns it.
        let socket = Self(unsafe { OwnedFd::from_raw_fd(descriptor) });
        socket.set(
            libc::SOL_SOCKET,
            libc::SO_RCVTIMEO,
            &libc::timeval { tv_sec: 1, tv_usec: 0 },
        )?;
        Ok(socket)
    }

    fn set<T>(&self, level: i32, option: i32, value: &T) -> io::Result<()> {
        // SAFETY: the pointer and the length are those of `value`, which the kernel only reads.
        match unsafe {
            libc::setsockopt(
                self.0.as_raw_fd(),
                level,
                option,
                std::ptr::from_ref(value).cast(),
                size_of::<T>() as libc::socklen_t,
            )
        } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }

    /// Joins the LLDP multicast group on an interface.
    pub(super) fn join(&self, index: i32) -> io::Result<()> {
        let request = libc::packet_mreq {
            mr_ifindex: index,
            mr_type: libc::PACKET_MR_MULTICAST as u16,
            mr_alen: 6,
            mr_address: GROUP,
        };
        self.set(libc::SOL_PACKET, libc::PACKET_ADD_MEMBERSHIP, &request)
    }

    /// The interface and the length of the next frame; `None` if none comes within a second.
    pub(super) fn receive(&self, frame: &mut [u8]) -> Option<(i32, usize)> {
        let mut from = libc::sockaddr_ll {
            sll_family: 0,
            sll_protocol: 0,
            sll_ifindex: 0,
            sll_hatype: 0,
            sll_pkttype: 0,
            sll_halen: 0,
            sll_addr: [0; 8],
        };
        let mut from_bytes = size_of_val(&from) as libc::socklen_t;
        // SAFETY: each buffer is passed with its length, and outlives the call.
        let length = unsafe {
            libc::recvfrom(
                self.0.as_raw_fd(),
                frame.as_mut_ptr().cast(),
                frame.len(),
                0,
                (&raw mut from).cast(),
                &raw mut from_bytes,
            )
        };
        Some((from.sll_ifindex, usize::try_from(length).ok()?))
    }
}
