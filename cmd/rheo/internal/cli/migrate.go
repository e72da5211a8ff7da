package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
)

const migrateHelp = `Creates what the store needs, such as tables and indexes, or brings it up to
date. You can run it at any time, and in several processes at once.

--print changes nothing. It prints the schema for your own migration tool.

--index payload also creates an index for the payload and the metadata. It makes
queries that compare them with = faster, and appends slower: by about a third on
PostgreSQL. Only PostgreSQL and MongoDB have it.`

func (a *app) newMigrateCommand() *cobra.Command {
	var printOnly bool
	var index string
	cmd := a.newCommand("migrate [--print] [--index payload]", "Prepare a store, or print its schema", cobra.NoArgs,
		func(ctx context.Context, _ []string) error {
			kind, r, err := a.findStoreKind(a.storeURL(), migrating)
			if err != nil {
				return err
			}
			r.payloadIndex = index != ""
			switch {
			case r.payloadIndex && !kind.hasPayloadIndex:
				return usagef("%s: has no index for the payload; only postgres and mongodb have one", r.scheme)
			case printOnly:
				return a.printSchema(kind, r)
			}
			return a.migrateStore(ctx, kind, r)
		})
	cmd.Long = migrateHelp
	cmd.Flags().BoolVar(&printOnly, "print", false, "print the schema and change nothing")
	addChoice(cmd, &index, "index", []string{"payload"}, "also create this index")
	return cmd
}

func (a *app) migrateStore(ctx context.Context, kind storeKind, r request) error {
	began := time.Now()
	c, err := a.connectTo(ctx, kind, r)
	if err != nil {
		return err
	}
	if err := errors.Join(a.printAdvice(ctx, c), c.close()); err != nil {
		return err
	}
	return a.printResult(map[string]any{"store": a.hidePasswords(r.url), "ready": true},
		"the store %s is ready (%s)", a.hidePasswords(r.url), formatDuration(time.Since(began)))
}

// printAdvice prints which settings of the server can lose events, if the store looks at them.
func (a *app) printAdvice(ctx context.Context, c *connection) error {
	adviser, ok := c.store.(interface {
		Advise(ctx context.Context) ([]string, error)
	})
	if !ok {
		return nil
	}
	advice, err := adviser.Advise(ctx)
	for _, sentence := range advice {
		a.printNote("advice: %s", a.hidePasswords(sentence))
	}
	return err
}

func (a *app) printSchema(kind storeKind, r request) (err error) {
	schema := ""
	if kind.printSchema != nil {
		if schema, err = kind.printSchema(r); err != nil {
			return err
		}
	}
	if a.json {
		return writeJSON(a.stdout, map[string]string{"store": a.hidePasswords(r.url), "schema": schema})
	}
	if schema == "" {
		return a.printText("-- %s: has no schema to print; the store creates what it needs", r.scheme)
	}
	_, err = fmt.Fprintln(a.stdout, schema) // printText would break long comments
	return outputError(err)
}
