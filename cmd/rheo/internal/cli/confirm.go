package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
)

var errNotConfirmed = errors.New("nothing has changed")

func addConfirm(cmd *cobra.Command, to *bool) {
	cmd.Flags().BoolVar(to, "confirm", false, "do not ask for confirmation")
}

// noteConsumers warns if groups that are about to be deleted still have consumers.
func (a *app) noteConsumers(groups ...rheo.GroupInfo) {
	const mostNames = 3
	var names []string
	for i := range groups {
		if groups[i].HasConsumers || groups[i].InFlight > 0 {
			names = append(names, groups[i].Name)
		}
	}
	if len(names) == 0 {
		return
	}
	which := "group " + names[0]
	if len(names) > mostNames {
		which = countOf(len(names), "group")
	} else if len(names) > 1 {
		which = "groups " + strings.Join(names, ", ")
	}
	a.printNote("Consumers of %s are running, or were in the last two minutes. They will stop with an error, and may recreate what you "+
		"delete when they restart. First deploy a version that does not use it.", which)
}

// noteUnfinished warns if the groups of a stream that is about to be deleted still have work.
func (a *app) noteUnfinished(groups []rheo.GroupInfo) {
	var unfinished, dead int64
	for i := range groups {
		unfinished += groups[i].Unfinished
		dead += groups[i].DeadLetters
	}
	if unfinished+dead > 0 {
		a.printNote("The stream's groups have %s and %s.", countOf(unfinished, "unfinished event"), countOf(dead, "dead letter"))
	}
}

// confirm prints a warning about a destructive action and asks whether to continue. Without a terminal there is nobody
// to ask, so it returns an error that tells the user to pass --confirm.
func (a *app) confirm(ctx context.Context, warning string) error {
	if !a.canAsk {
		return usagef("%s; to do it, add --confirm", warning)
	}
	a.printNote("%s%s.", strings.ToUpper(warning[:1]), warning[1:])
	fmt.Fprint(a.stderr, "Go on? [y/N] ")
	answers := make(chan string, 1)
	go func() { // leaks until exit if ctx is cancelled first
		answer, _ := bufio.NewReader(a.stdin).ReadString('\n')
		answers <- strings.ToLower(strings.TrimSpace(answer))
	}()
	select {
	case answer := <-answers:
		if answer == "y" || answer == "yes" {
			return nil
		}
		return errNotConfirmed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
