package cli

import (
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo/rheocopy"
)

const exportHelp = `Writes the events of a stream to FILE, or to standard output if FILE is -. Each
event is a line of JSON, and the file is compressed with gzip, whatever its
name. Additional lines contain only the field "scheduled" with a scheduled
event, or "erased" with the ID of an erased one. "rheo import" reads the file.

If the stream has jobs, their records are not exported, and neither are jobs
that are waiting for a batch. Each priority class of a queue, such as mail:high,
is a stream to export separately.

FILE changes only when the export is complete. It keeps its mode and owner, and
a new one gets mode 0600. FILE may be a link or a named pipe.

` + filterHelp

var errExportToTerminal = usagef("the output is meant for a file, not a terminal; name a file or redirect it")

func (a *app) newExportCommand() *cobra.Command {
	var options rheocopy.ExportOptions
	var isPlain bool
	cmd := a.newCommand("export STREAM FILE|- [flags]", "Write events to a compressed file", cobra.ExactArgs(2),
		func(ctx context.Context, args []string) error {
			file := args[1]
			if a.isStdout(file) {
				file = "-" // keep the summary out of the exported data
			}
			if file == "-" && isTerminal(a.stdout) {
				return errExportToTerminal
			}
			options.Logger = a.newLogger()
			return a.withStore(ctx, func(c *connection) error {
				var r rheocopy.Result
				searching, bar := a.showSearch(ctx, "exporting")
				err := a.writeOutput(ctx, file, !isPlain, func(w io.Writer) (err error) {
					r, err = rheocopy.Export(searching, c.store, args[0], w, &options)
					return err
				})
				bar.hide()
				if err == nil && r.Events == 0 {
					a.explainNoMatch(ctx, c.Stream(args[0]), options.Filter)
				}
				if err == nil {
					a.noteWaitingJobs(args[0], r.WaitingJobs)
					a.noteJobsLeftBehind(ctx, c.Stream(args[0]), "export", "Without its record, a cancelled job runs if its event is delivered.")
				}
				if err != nil || file == "-" {
					return err
				}
				if !isPlain && !strings.EqualFold(filepath.Ext(file), ".gz") {
					a.printNote("%s has lines of JSON and is compressed with gzip, despite its name. For plain lines, add --plain.", file)
				}
				return a.printResult(exportResult{args[0], file, r.Events, r.Scheduled, r.Erased, r.WaitingJobs},
					"exported %s of stream %s to %s", describeCounts(&r), args[0], file)
			})
		})
	cmd.Long = exportHelp
	cmd.Example = `  rheo export orders orders.ndjson.gz
  rheo export orders - --plain --before 2026-01-01 | jq .payload`
	cmd.Flags().BoolVar(&isPlain, "plain", false, "do not compress")
	addFilter(cmd, &options.Filter)
	return cmd
}

// exportResult is the --json output of export.
type exportResult struct {
	Stream    string `json:"stream"`
	File      string `json:"file"`
	Exported  int64  `json:"exported"`
	Scheduled int64  `json:"scheduled,omitzero"`
	Erased    int64  `json:"erased,omitzero"`
	// WaitingJobs is the number of jobs that were left out.
	WaitingJobs int64 `json:"waiting_jobs,omitzero"`
}

func (a *app) writeOutput(ctx context.Context, name string, compress bool, write func(io.Writer) error) error {
	if name == "-" {
		return writeBuffered(a.stdout, compress, write)
	}
	return writeOutputFile(ctx, name, func(file io.Writer) error {
		if isTerminal(file) {
			return errExportToTerminal
		}
		return writeBuffered(file, compress, write)
	})
}

func writeBuffered(to io.Writer, compress bool, write func(io.Writer) error) error {
	out := bufio.NewWriter(to)
	var lines io.Writer = escapingWriter{out}
	finish := func() error { return nil }
	if compress {
		compressed := gzip.NewWriter(out)
		lines = compressed
		finish = compressed.Close
	}
	if err := write(lines); err != nil {
		return err
	}
	return outputError(errors.Join(finish(), out.Flush()))
}

// escapingWriter escapes control characters in JSON Lines. Each write must consist of whole lines.
type escapingWriter struct{ w io.Writer }

func (e escapingWriter) Write(p []byte) (int, error) {
	_, err := io.WriteString(e.w, escapeControls(string(p)))
	return len(p), outputError(err)
}
