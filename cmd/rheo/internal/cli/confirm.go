package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

var errNotConfirmed = errors.New("nothing has changed")

func addConfirm(cmd *cobra.Command, to *bool) {
	cmd.Flags().BoolVar(to, "confirm", false, "do it without a question")
}

// confirm asks whether to go on. Warning says what the command will do. If there is nobody to ask, the flag --confirm is needed.
func (a *app) confirm(ctx context.Context, warning string) error {
	if !a.canAsk {
		return usagef("%s; to do it, add --confirm", warning)
	}
	a.printNote("%s%s.", strings.ToUpper(warning[:1]), warning[1:])
	fmt.Fprint(a.stderr, "Go on? [y/N] ")
	answers := (&input{reader: a.stdin}).readLines(ctx)
	select {
	case answer := <-answers:
		if text := strings.ToLower(string(answer.text)); text == "y" || text == "yes" {
			return nil
		}
		return errNotConfirmed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
