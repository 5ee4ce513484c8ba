//! `.ci/release` resumes after an interruption or a fix. It runs in a scratch repository, where each step only logs its name.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::harness::environment;

/// Fails if the file `target/broken` names it. A search for bugs first passes one round, and then saves a failed one.
const STEP: &str = r#"#!/bin/sh
echo "ran $0"
if [ "$0" = scripts/chaos ]; then
    round=$NUNCIO_CHAOS_PASSED/round-${NUNCIO_CHAOS_SEED:-$3}
    [ ! -e "$round" ] || echo "ran (kept a round)"
    touch "$round"
fi
grep -qsx "$0" target/broken || exit 0
[ "$0" != scripts/chaos ] || mkdir -p "$NUNCIO_CHAOS_SAVE_TO/kill-seed-1"
exit 1
"#;

/// The programs of all steps, in order.
const STEPS: &str = ".ci/run scripts/chaos scripts/chaos .ci/installed .ci/typescript-client .ci/recipes scripts/cluster";

const SEEDS: &str = "# Both steps: with and without --pairs.

NUNCIO_CHAOS_SEED=1 scripts/chaos
scripts/chaos --pairs --seed 1
";

struct Repository(PathBuf);

impl Repository {
    fn new() -> Self {
        let own = Self(Path::new(env!("CARGO_TARGET_TMPDIR")).join(environment::unique_name()));
        own.write(".ci/release", include_str!("../../../.ci/release"));
        own.write(".ci/steps", include_str!("../../../.ci/steps"));
        own.write("tests/chaos/seeds.txt", SEEDS);
        own.write(".gitignore", "/target\n");
        for script in STEPS.split(' ').chain(["scripts/services"]) {
            own.write(script, STEP);
        }
        own.write("Cargo.toml", "version = \"1.0.0\"\n");
        own.git(&["init", "--quiet"]);
        own.commit("src/lib.rs", "");
        own
    }

    fn git(&self, args: &[&str]) {
        let status = Command::new("git")
            .args(["-c", "user.name=Test", "-c", "user.email=test@example.org"])
            .args(["-c", "commit.gpgsign=false"])
            .args(args)
            .current_dir(&self.0)
            .status();
        assert!(status.unwrap().success(), "git {args:?}");
    }

    fn commit(&self, name: &str, text: &str) {
        self.write(name, text);
        self.git(&["add", "--all"]);
        self.git(&["commit", "--quiet", "--message", name]);
    }

    fn write(&self, name: &str, text: &str) {
        let file = self.0.join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, text).unwrap();
        fs::set_permissions(file, fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// Returns whether the script succeeded, and what it printed.
    fn output(&self, steps: &[&str]) -> (bool, String) {
        let output = Command::new("bash")
            .arg(".ci/release")
            .args(steps)
            .current_dir(&self.0)
            .env_remove("NUNCIO_RELEASE_RESULTS")
            .env_remove("NUNCIO_CHAOS_SEED")
            .output()
            .unwrap();
        let printed = String::from_utf8(output.stdout).unwrap();
        (output.status.success(), printed)
    }

    /// Returns whether the script succeeded, and the steps that it ran.
    fn release(&self, steps: &[&str]) -> (bool, String) {
        let (succeeded, printed) = self.output(steps);
        let ran = Vec::from_iter(printed.lines().filter_map(|line| line.strip_prefix("ran ")));
        (succeeded, ran.join(" "))
    }

    /// Finishes the release, and returns the steps that its summary attributes to earlier code.
    fn steps_from_earlier_code(&self) -> String {
        let (_, printed) = self.output(&[]);
        let earlier = printed.lines().filter(|it| it.ends_with(", earlier code"));
        Vec::from_iter(earlier.filter_map(|it| it.split_whitespace().next())).join(" ")
    }
}

impl Drop for Repository {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

#[test]
fn a_step_that_passed_runs_again_only_if_it_is_named_or_the_version_has_changed() {
    let repository = Repository::new();
    repository.write("target/broken", "scripts/cluster");
    assert_eq!(repository.release(&[]), (false, STEPS.into()));
    repository.write("target/broken", "");
    assert_eq!(repository.release(&[]), (true, "scripts/cluster".into()));

    repository.commit("docs/guides/policy.md", "A correction.");
    assert_eq!(repository.release(&[]), (true, String::new()));
    assert_eq!(
        repository.release(&["recipes"]),
        (true, ".ci/recipes".into())
    );
    assert_eq!(repository.steps_from_earlier_code(), "");

    repository.commit("Cargo.toml", "version = \"1.1.0\"\n");
    assert_eq!(repository.release(&[]), (true, STEPS.into()));
}

#[test]
fn a_fix_repeats_the_tests_and_the_named_steps_and_marks_the_other_results() {
    let repository = Repository::new();
    assert_eq!(repository.release(&[]), (true, STEPS.into()));
    repository.write("src/lib.rs", "// A fix.");
    assert_eq!(
        repository.release(&[]),
        (false, String::new()),
        "the fix is not committed"
    );
    repository.commit("src/lib.rs", "// A fix.");
    assert_eq!(
        repository.release(&["pairs", "cluster"]),
        (true, "scripts/chaos scripts/cluster".into())
    );
    assert_eq!(repository.release(&[]), (true, ".ci/run".into()));
    assert_eq!(
        repository.steps_from_earlier_code(),
        "chaos installed typescript recipes"
    );

    repository.write("target/broken", ".ci/recipes");
    assert!(!repository.release(&["recipes", "typescript"]).0);
    repository.write("target/broken", "");
    assert_eq!(
        repository.release(&[]),
        (true, ".ci/typescript-client .ci/recipes".into()),
        "both named steps have lost their earlier results"
    );
}

#[test]
fn fault_rounds_run_every_committed_seed() {
    let repository = Repository::new();
    let seeds = format!("{SEEDS}scripts/chaos --pairs --seed 7 --only kill/2\n");
    repository.commit("tests/chaos/seeds.txt", &seeds);
    let (succeeded, printed) = repository.output(&["chaos", "pairs"]);
    let commands = printed.lines().filter_map(|it| it.strip_prefix("== env "));
    assert!(succeeded && commands.eq(seeds.lines().skip(2)), "{printed}");
}

#[test]
fn a_failed_round_blocks_the_release_until_a_fix_which_keeps_the_rounds_that_passed() {
    let repository = Repository::new();
    let release = || repository.release(&["chaos"]);
    repository.write("target/broken", "scripts/chaos");
    assert_eq!(release(), (false, "scripts/chaos".into()));
    repository.write("target/broken", "");
    repository.commit("README.md", "A correction.");
    repository.write("release.log", "An untracked file.");
    assert_eq!(release(), (false, String::new()));

    repository.commit("src/lib.rs", "// A fix.");
    let resumed = STEPS.replacen("scripts/chaos", "scripts/chaos (kept a round)", 1);
    assert_eq!(repository.release(&[]), (true, resumed));
    assert_eq!(repository.steps_from_earlier_code(), "chaos");
    // The fix is reverted, but some of the rounds ran with it.
    repository.commit("src/lib.rs", "");
    fs::remove_dir_all(repository.0.join("target/ci-release/1.0.0/failed-rounds")).unwrap();
    let earlier = repository.steps_from_earlier_code();
    assert!(earlier.starts_with("chaos pairs"), "{earlier}");
    assert_eq!(release(), (true, "scripts/chaos".into()));
    let earlier = repository.steps_from_earlier_code();
    assert!(earlier.starts_with("pairs"), "{earlier}");
}
