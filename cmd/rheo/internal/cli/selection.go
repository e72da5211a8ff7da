package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// refuseEmptyFlags protects a command that changes data against unset shell variables. These leave a flag empty or make
// it swallow the next flag, and the command could then act on the wrong events or the wrong store.
func (a *app) refuseEmptyFlags(cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var err error
		cmd.Flags().Visit(func(f *pflag.Flag) {
			if a.lacksValue(cmd, f) {
				err = usagef("--%s has no value, so nothing has changed; is a shell variable not set?%s", f.Name, adviseOnEmpty(cmd, f.Name))
			}
		})
		if err != nil {
			return err
		}
		return run(cmd, args)
	}
	return cmd
}

func (a *app) lacksValue(cmd *cobra.Command, f *pflag.Flag) bool {
	var values []string
	if list, ok := f.Value.(pflag.SliceValue); ok {
		values = list.GetSlice()
	} else if f.Name == "key" { // a key may consist of spaces
		values = []string{f.Value.String()}
	} else if f.Value.Type() == "string" {
		values = []string{strings.TrimSpace(f.Value.String())}
	}
	return slices.ContainsFunc(values, func(value string) bool {
		name, isFlag := strings.CutPrefix(value, "--")
		name, _, _ = strings.Cut(name, "=")
		return value == "" || isFlag && cmd.Flags().Lookup(name) != nil && !slices.Contains(a.commandLine, "--"+f.Name+"="+value)
	})
}

func adviseOnEmpty(cmd *cobra.Command, flag string) string {
	if cmd.Flags().Lookup("where") == nil || flag != "key" && flag != "type" {
		return ""
	}
	return "\nTo select the events without a " + flag + `, write --where '` + flag + ` = ""'`
}
