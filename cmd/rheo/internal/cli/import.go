package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/cmd/rheo/internal/records"
	"github.com/rheo-go/rheo/rheocopy"
)

const importHelp = `Appends the events from a file written by "rheo export", with their IDs,
keys, types, times and metadata. It also imports scheduled events, and the
IDs of erased events: if the stream has such an event, it is erased. Importing a
file twice adds nothing, so you can repeat an import that was interrupted.

It also reads the output of "rheo query --json". To publish a corrected event,
edit that line, give it a new ID, and import it.

The key determines the partition, as for new events. If your program chooses
partitions itself, add --keep-partitions.

To move a stream with its groups, use "rheo copy".`

// maxExportedLine leaves room for an event's other fields beside the largest payload, even if all of their text is escaped.
const maxExportedLine = rheocopy.MaxPayload + 1<<20

func (a *app) newImportCommand() *cobra.Command {
	var options rheocopy.ImportOptions
	format := records.Options{Format: records.JSON, MaxBytes: maxExportedLine, IsExport: true}
	cmd := a.newCommand("import STREAM [FILE|-] [flags]", "Append events that were exported", cobra.RangeArgs(1, 2),
		func(ctx context.Context, args []string) error {
			return a.withStore(ctx, func(c *connection) error {
				r, err := a.importFile(ctx, c.store, args, format, &options)
				if err != nil {
					return err
				}
				return a.printResult(appendResult{Stream: args[0], Appended: r.Events, Duplicates: r.Duplicates, Scheduled: r.Scheduled, Erased: r.Erased},
					"imported %s into stream %s; %s were there already", describeCounts(&r), args[0], formatNumber(r.Duplicates))
			})
		})
	cmd.Long = importHelp
	cmd.Example = `  rheo import orders orders.ndjson.gz`
	cmd.Flags().BoolVar(&options.KeepPartitions, "keep-partitions", false, "append each event to its original partition")
	addEncoding(cmd, &format.Encoding)
	return cmd
}

func (a *app) importFile(
	ctx context.Context, to rheo.Store, args []string, format records.Options, options *rheocopy.ImportOptions,
) (_ rheocopy.Result, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in, err := a.openInput(inputName(args))
	if err != nil {
		return rheocopy.Result{}, err
	}
	defer func() { err = errors.Join(err, in.close()) }()
	bar := a.showProgress("importing "+in.name, in.size, in.read.Load)
	defer bar.stop()
	where := in.name
	result, err := rheocopy.Import(ctx, to, args[0], func(yield func([]byte, error) bool) {
		for results := readAhead(ctx, records.NewReader(in, format).Next); ; {
			select {
			case r, ok := <-results:
				if !ok && ctx.Err() == nil {
					return
				}
				if ok {
					where = in.formatPlace(r.Place)
					if !yield(r.JSON, r.err) {
						return
					}
				}
			case <-ctx.Done():
				yield(nil, context.Cause(ctx))
				return
			}
		}
	}, options)
	if done := result.Events + result.Duplicates; err != nil && done > 0 {
		err = fmt.Errorf("%w; the stream has %s of the file", err, countOf(done, "event"))
	}
	if err != nil {
		err = fmt.Errorf("%s: %w; you can repeat the import", where, err)
	}
	return result, err
}
