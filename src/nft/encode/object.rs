//! Wraps libnftnl's objects in Rust's ownership. This is the only file that calls libnftnl.

use std::cell::RefCell;
use std::ffi::{CStr, CString, c_char, c_int};
use std::ptr::NonNull;

use libc::nlmsghdr;
use nftnl::nftnl_sys as sys;

use crate::nft::Family;

/// The buffer size for one message. A message has at most one list, and no attribute exceeds 64 KiB.
const MESSAGE_BYTES: usize = 0x1_8000;

thread_local! {
    /// The buffer for building messages. It consists of words, because headers must be aligned. libmnl initializes
    /// every byte that it counts, including padding.
    static BUFFER: RefCell<Vec<u32>> = RefCell::new(vec![0; MESSAGE_BYTES / 4]);
}

/// A netlink message, including its header.
pub(super) type Message = Vec<u8>;

/// An object of libnftnl. The names of its attributes begin with `NFTNL_`.
pub(super) trait Object: Sized {
    /// Sets an attribute to bytes in the kernel's layout. Integers are in native byte order.
    fn data(self, attribute: u32, value: &[u8]) -> Self;

    /// Appends its attributes to a message, whose buffer must be large enough.
    unsafe fn write(&self, header: *mut nlmsghdr);

    fn u32(self, attribute: u32, value: u32) -> Self {
        self.data(attribute, &value.to_ne_bytes())
    }

    /// Sets an attribute to a constant of the kernel.
    fn int(self, attribute: u32, value: c_int) -> Self {
        self.data(attribute, &value.to_ne_bytes())
    }

    fn str(self, attribute: u32, value: &str) -> Self {
        self.data(attribute, c_string(value).as_bytes_with_nul())
    }

    /// A message of this type (`NFT_MSG_*`) about the object.
    fn message(&self, kind: c_int, family: Family, flags: c_int, seq: u32) -> Message {
        build(|buffer| {
            // SAFETY: the buffer is large enough for a header and the largest object.
            unsafe {
                let header = sys::nftnl_nlmsg_build_hdr(buffer, short(kind), family as u16, short(flags), seq);
                self.write(header);
                header
            }
        })
    }
}

/// Defines an object type from its libnftnl functions, which allocate it, set an attribute, serialize it and free it.
macro_rules! objects {
    ($($name:ident: $type:ident, $alloc:ident($($arg:ident)?), $set:ident, $write:ident, $free:ident;)*) => {$(
        pub(super) struct $name(NonNull<sys::$type>);

        impl $name {
            pub(super) fn new($($arg: &CStr)?) -> Self {
                // SAFETY: this only allocates. Null means that memory is exhausted, or that no expression has this
                // name.
                let raw = unsafe { sys::$alloc($($arg.as_ptr())?) };
                Self(NonNull::new(raw).expect("libnftnl allocates"))
            }
        }

        impl Object for $name {
            fn data(self, attribute: u32, value: &[u8]) -> Self {
                // SAFETY: the object is valid, and libnftnl copies the bytes.
                unsafe { sys::$set(self.0.as_ptr(), short(attribute), value.as_ptr().cast(), long(value.len())) };
                self
            }

            unsafe fn write(&self, header: *mut nlmsghdr) {
                // SAFETY: the object is valid, and the caller provides a large enough buffer.
                unsafe { sys::$write(header, self.0.as_ptr()) }
            }
        }

        impl Drop for $name {
            fn drop(&mut self) {
                // SAFETY: allocated by new, and not taken over by another object.
                unsafe { sys::$free(self.0.as_ptr()) }
            }
        }
    )*};
}

objects! {
    Table: nftnl_table, nftnl_table_alloc(), nftnl_table_set_data, nftnl_table_nlmsg_build_payload, nftnl_table_free;
    Chain: nftnl_chain, nftnl_chain_alloc(), nftnl_chain_set_data, nftnl_chain_nlmsg_build_payload, nftnl_chain_free;
    Rule: nftnl_rule, nftnl_rule_alloc(), nftnl_rule_set_data, nftnl_rule_nlmsg_build_payload, nftnl_rule_free;
    Expr: nftnl_expr, nftnl_expr_alloc(name), nftnl_expr_set, nftnl_expr_build_payload, nftnl_expr_free;
    Counter: nftnl_obj, nftnl_obj_alloc(), nftnl_obj_set_data, nftnl_obj_nlmsg_build_payload, nftnl_obj_free;
    Set: nftnl_set, nftnl_set_alloc(), nftnl_set_set_data, nftnl_set_nlmsg_build_payload, nftnl_set_free;
    // The name of a set, in messages about its elements.
    Elements: nftnl_set, nftnl_set_alloc(), nftnl_set_set_data, nftnl_set_elems_nlmsg_build_payload, nftnl_set_free;
}

impl Chain {
    /// The devices that a netdev chain is hooked to.
    pub(super) fn devices(self, names: &[String]) -> Self {
        let names: Vec<_> = names.iter().map(|name| c_string(name)).collect();
        let mut pointers: Vec<*const c_char> = names.iter().map(|name| name.as_ptr()).collect();
        pointers.push(std::ptr::null());
        let attribute = short(sys::NFTNL_CHAIN_DEVICES);
        // SAFETY: a null-terminated array of strings, which libnftnl copies.
        unsafe { sys::nftnl_chain_set_array(self.0.as_ptr(), attribute, pointers.as_mut_ptr().cast()) };
        self
    }
}

impl Expr {
    /// Makes it the last expression of the rule.
    pub(super) fn add_to(self, rule: &mut Rule) {
        // SAFETY: both are valid. The rule takes ownership of the expression, so it is not freed here.
        unsafe { sys::nftnl_rule_add_expr(rule.0.as_ptr(), self.0.as_ptr()) };
        std::mem::forget(self);
    }

    /// Puts an expression into this one.
    pub(super) fn nested(self, attribute: u32, expr: Self) -> Self {
        // SAFETY: both are valid. This expression takes ownership of the other, so it is not freed here.
        unsafe { sys::nftnl_expr_set(self.0.as_ptr(), short(attribute), expr.0.as_ptr().cast(), 0) };
        std::mem::forget(expr);
        self
    }
}

/// The first message of a batch.
pub(super) fn begin() -> Message {
    // SAFETY: the buffer has room for a header.
    build(|buffer| unsafe { sys::nftnl_batch_begin(buffer, 0) })
}

/// The last message of a batch.
pub(super) fn end(seq: u32) -> Message {
    // SAFETY: the buffer has room for a header.
    build(|buffer| unsafe { sys::nftnl_batch_end(buffer, seq) })
}

/// Builds a message of this type (`NFT_MSG_*`) without attributes, which applies to all objects.
pub(super) fn request(kind: c_int, flags: c_int) -> Message {
    // SAFETY: the buffer has room for a header.
    build(|buffer| unsafe { sys::nftnl_nlmsg_build_hdr(buffer, short(kind), 0, short(flags), 1) })
}

/// Copies the message that `write` builds in the buffer. `write` returns the message's header.
fn build(write: impl FnOnce(*mut c_char) -> *mut nlmsghdr) -> Message {
    BUFFER.with_borrow_mut(|buffer| {
        let start = buffer.as_mut_ptr().cast::<c_char>();
        // SAFETY: the header has just been filled in, and lies in the buffer.
        let len = unsafe { (*write(start)).nlmsg_len } as usize;
        assert!(len <= MESSAGE_BYTES, "a message of {len} bytes fits into its buffer");
        // SAFETY: the buffer holds that many bytes, as just checked.
        unsafe { std::slice::from_raw_parts(start.cast::<u8>(), len) }.to_vec()
    })
}

/// libnftnl takes 16-bit values for constants that C declares as plain enums.
fn short(constant: impl TryInto<u16>) -> u16 {
    constant.try_into().ok().expect("constants of netlink are small")
}

fn long(len: usize) -> u32 {
    len.try_into().expect("attributes are at most 64 KiB")
}

fn c_string(text: &str) -> CString {
    CString::new(text).expect("names and comments of rules contain no NUL")
}
