//! `klamm completions`: scripts that complete klamm's commands and options in a shell, and the names of
//! topics, groups, connectors and the like, for which they ask `klamm complete-names`.

mod names;
mod typed;

use clap::{Args, ValueEnum};
use clap_complete::Shell;

pub(crate) use self::names::CompleteNames;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

const EXAMPLES: &str = "\
Examples:
  klamm completions bash > ~/.local/share/bash-completion/completions/klamm
  klamm completions zsh > \"${fpath[1]}/_klamm\"
  klamm completions fish > ~/.config/fish/completions/klamm.fish";

/// Print a shell's completion script.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Completions {
    /// The shell to generate the script for
    shell: SupportedShell,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum SupportedShell {
    Bash,
    Zsh,
    Fish,
}

impl Completions {
    pub(crate) fn run(&self, mut commands: clap::Command) -> Result<(), Failure> {
        let shell = match self.shell {
            SupportedShell::Bash => Shell::Bash,
            SupportedShell::Zsh => Shell::Zsh,
            SupportedShell::Fish => Shell::Fish,
        };

        // The script is generated in memory, because the generator panics if its writer fails. A
        // closed pipe must not cause that.
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut commands, "klamm", &mut script);
        let script = self.with_names(&String::from_utf8_lossy(&script));

        let mut output = Output::stdout();
        output.bytes(script.as_bytes())?;
        output.flush()
    }

    /// Adds names where the generated script has nothing better than files.
    fn with_names(&self, script: &str) -> String {
        match self.shell {
            SupportedShell::Bash | SupportedShell::Fish => {
                format!("{script}{}", self.names_script())
            }
            SupportedShell::Zsh => {
                let script = script.replace("_default", "_klamm_names");
                script.replacen(
                    "#compdef klamm\n",
                    &format!("#compdef klamm\n{}", self.names_script()),
                    1,
                )
            }
        }
    }

    fn names_script(&self) -> &'static str {
        match self.shell {
            SupportedShell::Bash => BASH_NAMES,
            SupportedShell::Zsh => ZSH_NAMES,
            SupportedShell::Fish => FISH_NAMES,
        }
    }
}

const BASH_NAMES: &str = r#"
_klamm_names() {
    _klamm "$@"
    [[ $2 == -* ]] && return
    local names
    names=$(klamm complete-names -- "${COMP_WORDS[@]:1:COMP_CWORD-1}" 2>/dev/null)
    [[ -n $names ]] && COMPREPLY=($(compgen -W "$names" -- "$2"))
}
complete -F _klamm_names -o bashdefault -o default klamm
"#;

const ZSH_NAMES: &str = r#"
_klamm_names() {
    local -a typed names
    typed=(${(z)LBUFFER})
    [[ $LBUFFER == *' ' ]] || typed=(${typed[1,-2]})
    names=(${(f)"$(klamm complete-names -- ${typed[2,-1]} 2>/dev/null)"})
    if (( $#names )); then compadd -a names; else _default; fi
}
"#;

const FISH_NAMES: &str = r#"
complete -c klamm -a '(klamm complete-names -- (commandline -opc)[2..-1] 2>/dev/null)'
"#;
