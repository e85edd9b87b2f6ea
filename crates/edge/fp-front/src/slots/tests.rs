//! Tests for the slot table.

use super::*;
use expect_test::{Expect, expect};

fn slot(port: u16) -> Slot {
    Slot {
        kind: ServerKind::Ferroplane,
        address: SocketAddr::from(([127, 0, 0, 1], port)),
        binary: "/usr/bin/ferroplane".into(),
        store: "sqlite:///var/lib/kcp/state.db".into(),
        invocation_id: None,
    }
}

/// Runs a script of `set name port`, `flip name`, `standby name` and `drain name` commands, and
/// prints the table after each one.
fn check(script: &str, expected: Expect) {
    let mut table = SlotTable::default();
    let mut out = String::new();
    for line in script.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let changed = words[1].parse::<SlotName>().and_then(|name| match words[0] {
            "set" => table.with_slot(&name, slot(words[2].parse().expect("a port"))),
            "flip" => table.with_active(&name),
            "standby" => table.with_standby(&name),
            "drain" => table.without_standby(&name),
            other => unreachable!("unknown command {other}"),
        });
        match changed {
            Ok(next) => {
                table = next;
                let name = |name: Option<&SlotName>| name.map_or("-", SlotName::as_str).to_owned();
                out += &format!(
                    "{line}: {} active {} standby {}\n",
                    table.generation,
                    name(table.active()),
                    name(table.standby())
                );
            }
            Err(error) => out += &format!("{line}: {error}\n"),
        }
    }
    expected.assert_eq(&out);
}

#[test]
fn old_slot_is_standby_until_drained() {
    check(
        "set a 1001\nset a 1001\nflip a\nflip a\nset b 1002\nflip b\nflip a\nflip b\ndrain a\ndrain b",
        expect![[r#"
            set a 1001: 1 active - standby -
            set a 1001: 1 active - standby -
            flip a: 2 active a standby -
            flip a: 2 active a standby -
            set b 1002: 3 active a standby -
            flip b: 4 active b standby a
            flip a: 5 active a standby b
            flip b: 6 active b standby a
            drain a: 7 active b standby -
            drain b: slot b is live: flip to another slot first
        "#]],
    );
}

#[test]
fn sets_standby_explicitly() {
    check(
        "set a 1001\nset b 1002\nset c 1003\nflip a\nstandby a\nstandby d\nstandby b\nstandby c\nflip c\ndrain a",
        expect![[r#"
            set a 1001: 1 active - standby -
            set b 1002: 2 active - standby -
            set c 1003: 3 active - standby -
            flip a: 4 active a standby -
            standby a: slot a is live: flip to another slot first
            standby d: there is no slot d
            standby b: 5 active a standby b
            standby c: 6 active a standby c
            flip c: 7 active c standby a
            drain a: 8 active c standby -
        "#]],
    );
}

#[test]
fn fails_over_only_from_active_slot() {
    let name = |name: &str| name.parse::<SlotName>().expect("a name");
    let (a, b) = (name("a"), name("b"));
    let table = SlotTable::default().with_slot(&a, slot(1)).and_then(|t| t.with_slot(&b, slot(2)));
    let active = table.and_then(|t| t.with_active(&a)).expect("both slots exist");
    assert_eq!(active.failover_for(&a), None);
    let table = active.with_standby(&b).expect("slot b exists");
    assert_eq!(table.failover_for(&a), Some((&b, slot(2).address)));
    assert_eq!(table.failover_for(&b), None);
    let drained = table.without_standby(&b).expect("slot b is not live");
    assert_eq!(drained.failover_for(&a), None);
}

#[test]
fn rejects_unknown_and_invalid_slots() {
    check(
        "flip a\ndrain a\nset A 1\nset -a 1\nset a_b 1\nset a 0",
        expect![[r#"
            flip a: there is no slot a
            drain a: there is no slot a
            set A 1: a slot name must be 1 to 63 lowercase letters, digits or inner hyphens, got "A"
            set -a 1: a slot name must be 1 to 63 lowercase letters, digits or inner hyphens, got "-a"
            set a_b 1: a slot name must be 1 to 63 lowercase letters, digits or inner hyphens, got "a_b"
            set a 0: the port of slot a must not be 0
        "#]],
    );
}

#[test]
fn limits_slot_count_and_field_length() {
    let mut table = SlotTable::default();
    for i in 0..limits::SLOTS_MAX {
        let name = format!("s{i}").parse().expect("a name");
        table = table.with_slot(&name, slot(1)).expect("there is room");
    }
    let name: SlotName = "more".parse().expect("a name");
    assert_eq!(table.with_slot(&name, slot(1)), Err(SlotError::Full { max: limits::SLOTS_MAX }));
    let long = Slot { store: "x".repeat(limits::SLOT_FIELD_BYTES_MAX + 1), ..slot(1) };
    let lines = Slot { binary: "a\nb".into(), ..slot(1) };
    for invalid in [long, lines] {
        let error = SlotTable::default().with_slot(&name, invalid);
        assert!(matches!(error, Err(SlotError::InvalidField { .. })), "{error:?}");
    }
}
