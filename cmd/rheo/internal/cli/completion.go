package cli

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// completionTimeout keeps an unresponsive store from hanging the user's shell.
const completionTimeout = 5 * time.Second

// completeArgument implements shell completion. It infers what kind of argument is expected from the command's usage
// line.
func (a *app) completeArgument(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	const noFiles = cobra.ShellCompDirectiveNoFileComp
	words := strings.Fields(cmd.Use)[1:]
	if len(args) >= len(words) {
		return nil, noFiles
	}
	wanted := strings.Trim(words[len(args)], "[]")
	switch wanted {
	case "FILE|-":
		return nil, cobra.ShellCompDirectiveDefault
	case "POSITION":
		return []string{"beginning", "end"}, noFiles
	case "STREAM", "QUEUE", "GROUP":
	default:
		return nil, noFiles
	}
	return a.completeFromStore(cmd, func(ctx context.Context, c *connection) (names []string) {
		if wanted != "GROUP" {
			streams, _ := c.Streams(ctx)
			for i := range streams {
				if s := &streams[i]; wanted == "STREAM" || len(s.JobTables) > 0 && queueOf(s) == s.Name {
					names = append(names, s.Name)
				}
			}
			return names
		}
		streams, err := resolveStreams(ctx, c.Client, args[0])
		if err != nil {
			return nil
		}
		groups, _ := streams[0].Groups(ctx)
		for i := range groups {
			names = append(names, groups[i].Name)
		}
		return names
	})
}

// completeFromStore offers the names that list returns, or none if the store fails.
func (a *app) completeFromStore(cmd *cobra.Command, list func(context.Context, *connection) []string) ([]string, cobra.ShellCompDirective) {
	a.logLevel = slog.LevelError
	a.watch = false
	a.watchInterval = 0
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	var names []string
	_ = a.withStore(ctx, func(c *connection) error {
		names = list(ctx, c)
		return nil
	})
	return names, cobra.ShellCompDirectiveNoFileComp
}
