//! The slot table: commands in, what came of them out.

use super::*;
use expect_test::{Expect, expect};

fn slot(port: u16) -> Slot {
    Slot {
        kind: Kind::Ferroplane,
        address: SocketAddr::from(([127, 0, 0, 1], port)),
        binary: "/usr/bin/ferroplane".into(),
        store: "sqlite:///var/lib/kcp/state.db".into(),
        invocation_id: None,
    }
}

/// `set name port`, `flip name`, `standby name`, `drain name`: one line of the table after each.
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
            other => unreachable!("no command {other}"),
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
            Err(refused) => out += &format!("{line}: {refused}\n"),
        }
    }
    expected.assert_eq(&out);
}

#[test]
fn a_flip_leaves_a_way_back_until_the_old_slot_is_drained() {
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
            drain b: slot b is live: flip to another first
        "#]],
    );
}

#[test]
fn a_standby_can_be_named() {
    check(
        "set a 1001\nset b 1002\nset c 1003\nflip a\nstandby a\nstandby d\nstandby b\nstandby c\nflip c\ndrain a",
        expect![[r#"
            set a 1001: 1 active - standby -
            set b 1002: 2 active - standby -
            set c 1003: 3 active - standby -
            flip a: 4 active a standby -
            standby a: slot a is live: flip to another first
            standby d: there is no slot d
            standby b: 5 active a standby b
            standby c: 6 active a standby c
            flip c: 7 active c standby a
            drain a: 8 active c standby -
        "#]],
    );
}

#[test]
fn the_standby_serves_in_place_of_the_active_slot_alone() {
    let name = |name: &str| name.parse::<SlotName>().expect("a name");
    let (a, b) = (name("a"), name("b"));
    let table = SlotTable::default().with_slot(&a, slot(1)).and_then(|t| t.with_slot(&b, slot(2)));
    let active = table.and_then(|t| t.with_active(&a)).expect("both are there");
    assert_eq!(active.instead_of(&a), None);
    let table = active.with_standby(&b).expect("it is there");
    assert_eq!(table.instead_of(&a), Some((&b, slot(2).address)));
    assert_eq!(table.instead_of(&b), None);
    let drained = table.without_standby(&b).expect("it is not live");
    assert_eq!(drained.instead_of(&a), None);
}

#[test]
fn what_is_not_there_or_no_slot_is_refused() {
    check(
        "flip a\ndrain a\nset A 1\nset -a 1\nset a_b 1\nset a 0",
        expect![[r#"
            flip a: there is no slot a
            drain a: there is no slot a
            set A 1: a slot's name has 1 to 63 lower-case letters, digits and inner hyphens, not "A"
            set -a 1: a slot's name has 1 to 63 lower-case letters, digits and inner hyphens, not "-a"
            set a_b 1: a slot's name has 1 to 63 lower-case letters, digits and inner hyphens, not "a_b"
            set a 0: port 0 of slot a is no address to connect to
        "#]],
    );
}

#[test]
fn slots_and_their_facts_are_limited() {
    let mut table = SlotTable::default();
    for at in 0..limits::SLOTS_MAX {
        let name = format!("s{at}").parse().expect("a name");
        table = table.with_slot(&name, slot(1)).expect("there is room");
    }
    let name: SlotName = "more".parse().expect("a name");
    assert_eq!(table.with_slot(&name, slot(1)), Err(Refused::Full { max: limits::SLOTS_MAX }));
    let long = Slot { store: "x".repeat(limits::SLOT_FACT_BYTES_MAX + 1), ..slot(1) };
    let lines = Slot { binary: "a\nb".into(), ..slot(1) };
    for unfit in [long, lines] {
        let refused = SlotTable::default().with_slot(&name, unfit);
        assert!(matches!(refused, Err(Refused::Fact { .. })), "{refused:?}");
    }
}
