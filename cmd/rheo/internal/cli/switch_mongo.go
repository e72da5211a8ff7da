package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo/store/mongostore"
)

const switchStagingHelp = `Changes how transactions publish their events in MongoDB:

  staged   events get their sequence numbers after the commit, so transactions
           don't conflict with other appends; the default in an empty database
  direct   events take their sequence numbers at once, so any other append to
           the partition makes the transaction start over

Switch to staged once no process of a release without staging is left, because
its appends could overtake staged events. Switch to direct before you roll back
to such a release, which also moves the staged events into the log.

Running processes need no restart. If the command fails, run it again.`

// publishing says how transactions publish their events in MongoDB.
type publishing string

const (
	staged publishing = "staged"
	direct publishing = "direct"
)

// switchedPublishing is the --json output.
type switchedPublishing struct {
	Publishing publishing `json:"publishing"`
}

func (a *app) newSwitchStagingCommand(to publishing, short string) *cobra.Command {
	cmd := a.newCommand(string(to), short, cobra.NoArgs, func(ctx context.Context, _ []string) error {
		return a.withStore(ctx, func(c *connection) error { return a.switchStaging(ctx, c, to) })
	})
	cmd.Long = switchStagingHelp
	return cmd
}

func (a *app) switchStaging(ctx context.Context, c *connection, to publishing) error {
	s, ok := c.store.(*mongostore.Store)
	if !ok {
		return usagef("only MongoDB switches between staged and direct; see rheo switch --help")
	}
	if err := s.SetStaging(ctx, to == staged); err != nil {
		return err
	}
	return a.printResult(switchedPublishing{to}, "switched to %s publishing", to)
}
