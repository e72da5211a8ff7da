package cli

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/cmd/rheo/demo"
	"github.com/rheo-go/rheo/cmd/rheo/demo/playground"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

const demoHelp = `Shows in a few seconds what Rheo does, on real events: a week of earthquakes
from the U.S. Geological Survey, which are in the public domain.

It uses a store in a temporary directory, and removes it at the end. To keep the
store and try the commands of the tour, add --store file:DIR, or another store.

With --web it serves a page instead, until you press Ctrl-C. There you can crash
consumers, break events and replay a day, and see how Rheo responds.`

func (a *app) newDemoCommand() *cobra.Command {
	var isWeb bool
	var address string
	cmd := a.newCommand("demo", "Take a tour on real events", cobra.NoArgs, func(ctx context.Context, _ []string) error {
		switch {
		case isWeb && a.storeFlag != "":
			return usagef("--web uses a store of its own; leave out --store")
		case isWeb:
			return playground.Run(ctx, address, a.stdout)
		case address != playground.DefaultAddress:
			return usagef("--listen needs --web")
		}
		return a.runTour(ctx)
	})
	cmd.Long = demoHelp
	cmd.Flags().BoolVar(&isWeb, "web", false, "play with consumers in your browser")
	cmd.Flags().StringVar(&address, "listen", playground.DefaultAddress, "the `ADDRESS` to listen on")
	return cmd
}

// runTour ignores RHEO_STORE, because that may be a store in real use.
func (a *app) runTour(ctx context.Context) error {
	a.logLevel = slog.LevelError // hide the warning about the tour's deliberate dead letter
	options := demo.Options{
		Stdout: a.stdout, Stderr: a.stderr, Terminal: isTerminal(a.stdout), OpenSQLite: openTourSQLite,
		// Use short leases, because the tour has to wait for the killed process's leases to expire.
		Consume: []string{"consume", "quakes", "alarms", "--lease-duration", "1s"},
	}
	if url := a.storeFlag; url != "" {
		if strings.HasPrefix(url, "memory:") {
			return usagef("the tour kills a process, and a store in memory would be gone; use file:DIR")
		}
		kind, _, err := a.findStoreKind(url, creating)
		if err != nil {
			return err
		}
		options.Store = &demo.Store{
			URL: url, ShownURL: quoteWord(a.hidePasswords(url)), Code: kind.code,
			Open: func(ctx context.Context) (*rheo.Client, func() error, error) {
				c, err := a.connect(ctx, url, creating)
				if err != nil {
					return nil, nil, err
				}
				return c.Client, c.close, nil
			},
		}
	}
	return demo.Run(ctx, options)
}

func openTourSQLite(ctx context.Context, file string) (*rheo.Client, *sql.DB, func() error, error) {
	location := sqliteLocation{settings: map[string][]string{"_pragma": {"journal_mode(WAL)"}}}
	db, err := sql.Open("sqlite", location.formatDataSource(file, true))
	if err != nil {
		return nil, nil, nil, err
	}
	s := sqlitestore.New(db, nil)
	closeStore := func() error { return errors.Join(s.Close(), db.Close()) }
	if err := s.EnsureSchema(ctx); err != nil {
		return nil, nil, nil, errors.Join(err, closeStore())
	}
	return rheo.New(s, nil), db, closeStore, nil
}
