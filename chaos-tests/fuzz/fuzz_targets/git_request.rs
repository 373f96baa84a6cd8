//! A push is read alike wherever its body is cut, has no text that breaks a line, and is refused with whole packets.
//!
//! The input is a request's body. Its pack is also read with a correct checksum, which the fuzzer wouldn't find.

#![no_main]

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use libfuzzer_sys::fuzz_target;
use octelium_git::{Commands, Error, Pack};

fuzz_target!(|body: &[u8]| {
    octelium_git::is_fetch(body);

    let mut pack = body;
    let Ok(commands) = Commands::read(&mut pack) else { return };
    let head = &body[..body.len() - pack.len()];
    assert_eq!(Commands::read(&mut &head[..]).as_ref(), Ok(&commands));
    assert_eq!(Commands::read(&mut &head[..pack.len() % head.len()]), Err(Error::Incomplete));

    let names = commands.updates.iter().map(|update| &update.name);
    assert!(!names.chain(&commands.options).any(|text| text.contains(char::is_control)));
    check_packets(&commands.refusal("DENIED", &[&String::from_utf8_lossy(pack)]).unwrap_or_default());

    let entries = &pack[..pack.len().saturating_sub(SHA1_FOR_LEGACY_USE_ONLY.output_len())];
    check_pack(pack, &commands);
    check_pack(&[entries, digest(&SHA1_FOR_LEGACY_USE_ONLY, entries).as_ref()].concat(), &commands);
});

fn check_packets(mut rest: &[u8]) {
    while !rest.is_empty() {
        let length = usize::from_str_radix(&String::from_utf8_lossy(&rest[..4]), 16).expect("a length");
        assert!(length <= 65520);
        rest = &rest[length.max(4)..];
    }
}

fn check_pack(bytes: &[u8], commands: &Commands<'_>) {
    let Ok(pack) = Pack::read(bytes, commands) else { return };
    assert!(Pack::read(&[bytes, b"0"].concat(), commands).is_err());

    let ancestry = pack.history.ancestry(commands.updates.iter().filter_map(|update| update.new));
    assert!(ancestry.commits.len() + ancestry.unreached <= pack.objects as usize);
    assert!(!ancestry.commits.iter().any(|commit| commit.subject.contains('\n') || commit.author.contains('\n')));
}
