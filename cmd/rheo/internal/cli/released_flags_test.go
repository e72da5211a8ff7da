package cli

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var recordFlags = flag.Bool("record-flags", false, "record the present commands and flags as released")

// TestReleasedFlags checks that every command and flag of the last release is still there.
func TestReleasedFlags(t *testing.T) {
	t.Parallel()
	const file = "../../../../internal/tools/released-api/commands.txt"
	present := listUsages((&app{}).newRootCommand())
	if *recordFlags {
		if err := os.WriteFile(file, []byte(strings.Join(present, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	released, err := os.ReadFile(file)
	if err != nil || len(released) == 0 {
		t.Fatalf("the released commands are missing: %v", err)
	}
	for line := range strings.Lines(string(released)) {
		if usage := strings.TrimSpace(line); !slices.Contains(present, usage) {
			t.Errorf("%q no longer works, which breaks the scripts of users; keep it, hidden if you like", usage)
		}
	}
}

// listUsages returns each name of a command and of the commands below it, alone and with each spelling of each flag.
func listUsages(cmd *cobra.Command) []string {
	path := cmd.CommandPath()
	usages := []string{path}
	for _, alias := range cmd.Aliases {
		usages = append(usages, strings.TrimSuffix(path, cmd.Name())+alias)
	}
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		value := ""
		if f.NoOptDefVal == "" {
			value = " VALUE"
		}
		usages = append(usages, path+" --"+f.Name+value)
		if f.Shorthand != "" {
			usages = append(usages, path+" -"+f.Shorthand+value)
		}
	})
	for _, below := range cmd.Commands() {
		usages = append(usages, listUsages(below)...)
	}
	return usages
}
