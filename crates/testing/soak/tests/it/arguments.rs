//! The command line of the soak test. The runs themselves are `./x soak`.

use std::process::Command;

#[test]
fn a_run_without_a_program_or_a_length_is_refused() {
    for (args, expected) in [
        (&["--seed", "7"][..], "soak: $PONTOON must name the program to test\n"),
        (&["--minutes=-1"], "soak: --minutes -1 is no length of time\n"),
    ] {
        let mut soak = Command::new(env!("CARGO_BIN_EXE_pontoon-soak"));
        let output = soak.args(args).env_remove("PONTOON").output().expect("it was built");
        assert_eq!(output.status.code(), Some(2));
        assert_eq!(String::from_utf8_lossy(&output.stderr), expected);
    }
}
