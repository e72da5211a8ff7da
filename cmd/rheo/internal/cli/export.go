package cli

import (
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"iter"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
)

const exportHelp = `Writes the events of a stream to FILE, or to standard output if FILE is -. Each
event is a line of JSON, and the file is compressed with gzip. FILE appears when
it is complete. "rheo import" reads it.

` + filterHelp

func (a *app) newExportCommand() *cobra.Command {
	var filter rheo.Filter
	cmd := a.newCommand("export STREAM FILE|- [flags]", "Write events to a compressed file", cobra.ExactArgs(2),
		func(ctx context.Context, args []string) error {
			if args[1] == "-" && isTerminal(a.stdout) {
				return usagef("the output is compressed; name a file instead of -, or redirect the output")
			}
			return a.withStore(ctx, func(c *connection) error {
				bar := a.showProgress("exporting", 0, nil)
				n, err := a.exportEvents(args[1], c.Stream(args[0]).Query(ctx, filter, nil))
				bar.stop()
				if err != nil || args[1] == "-" {
					return err
				}
				return a.printResult(map[string]any{"stream": args[0], "file": args[1], "exported": n},
					"exported %s of stream %s to %s", countOf(n, "event"), args[0], args[1])
			})
		})
	cmd.Long = exportHelp
	cmd.Example = `  rheo export orders orders.ndjson.gz
  rheo export orders - --before 2026-01-01 | zcat | jq .payload`
	addFilter(cmd, &filter)
	return cmd
}

// exportEvents writes to a temporary file beside the wanted one, so that an export that fails leaves the old file as it was.
func (a *app) exportEvents(name string, events iter.Seq2[rheo.Event, error]) (n int64, err error) {
	if name == "-" {
		return compressEvents(a.stdout, events)
	}
	file, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".part-")
	if err != nil {
		return 0, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(file.Name()))
		}
	}()
	n, err = compressEvents(file, events)
	err = errors.Join(err, file.Chmod(0o644), file.Sync(), file.Close())
	if err == nil {
		err = os.Rename(file.Name(), name)
	}
	return n, err
}

func compressEvents(to io.Writer, events iter.Seq2[rheo.Event, error]) (n int64, err error) {
	out := bufio.NewWriter(to)
	compressed := gzip.NewWriter(out)
	for event, err := range events {
		if err != nil {
			return n, err
		}
		if err := writeJSON(compressed, &event); err != nil {
			return n, err
		}
		n++
	}
	return n, outputError(errors.Join(compressed.Close(), out.Flush()))
}
