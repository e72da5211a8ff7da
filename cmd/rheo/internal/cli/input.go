package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo/cmd/rheo/internal/records"
)

const (
	maxPayload = 1 << 20 // the default of rheo.Options.MaxPayload
	// maxLine bounds the memory for one line of input. It exceeds maxPayload, so that a slightly oversized payload is
	// still read and the error can give its size.
	maxLine = 2 * maxPayload
)

// input is the file or stdin that append and import read. Package records splits it into JSON values.
type input struct {
	name   string
	reader io.Reader
	close  func() error
	file   io.Seeker // nil if the input can only be read once
	size   int64     // 0 if unknown
	read   atomic.Int64
}

// Read counts the bytes for the progress bar.
func (in *input) Read(p []byte) (int, error) {
	n, err := in.reader.Read(p)
	in.read.Add(int64(n))
	return n, err
}

// inputName returns the FILE argument of "STREAM [FILE|-]".
func inputName(args []string) string {
	if len(args) < 2 {
		return "-"
	}
	return args[1]
}

func (a *app) openInput(name string) (*input, error) {
	in := &input{name: name, reader: a.stdin, close: func() error { return nil }}
	if name == "-" {
		in.name = "<stdin>"
	} else {
		file, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		in.reader = file
		in.close = file.Close
	}
	file, ok := in.reader.(*os.File)
	if !ok {
		return in, nil
	}
	info, err := file.Stat()
	switch {
	case err != nil:
		return nil, errors.Join(err, in.close())
	case info.IsDir():
		return nil, errors.Join(fmt.Errorf("%s is a directory, not a file of events", name), in.close())
	case info.Mode().IsRegular():
		in.file = file
		in.size = info.Size()
	case isTerminal(file):
		fmt.Fprintln(a.stderr, "Type one JSON value on each line. Ctrl-D ends the input.")
	}
	return in, nil
}

func (in *input) rewind(start int64) error {
	in.read.Store(0)
	_, err := in.file.Seek(start, io.SeekStart)
	return err
}

type readResult struct {
	records.Record
	err error
}

// readAhead calls next in a goroutine, so that a blocked read delays neither a partial batch nor cancellation. It stops
// after the first error. If ctx is cancelled during a blocked read, the goroutine leaks until the process exits.
func readAhead(ctx context.Context, next func() (records.Record, error)) <-chan readResult {
	const ahead = 8 // few, because records can be large
	results := make(chan readResult, ahead)
	go func() {
		defer close(results)
		for {
			record, err := next()
			if errors.Is(err, io.EOF) {
				return
			}
			select {
			case results <- readResult{record, err}:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
		}
	}()
	return results
}

// formatPlace returns a record's position in the file:line format that editors understand.
func (in *input) formatPlace(p records.Place) string {
	if p.Element > 0 {
		return fmt.Sprintf("%s:%d (%v)", in.name, p.Line, p)
	}
	return fmt.Sprintf("%s:%d", in.name, p.Line)
}

// textFlag is a flag that is parsed and stored by a function.
type textFlag struct {
	kind string
	set  func(string) error
}

func (textFlag) String() string       { return "" }
func (f textFlag) Type() string       { return f.kind }
func (f textFlag) Set(s string) error { return f.set(s) }

func addEncoding(cmd *cobra.Command, to *string) {
	cmd.Flags().Var(textFlag{"NAME", func(s string) error {
		*to = s
		return records.CheckEncoding(s)
	}}, "encoding", "input encoding, such as windows-1252 (default: UTF-8)")
}

func addFormat(cmd *cobra.Command, o *records.Options) {
	addChoice(cmd, &o.Format, "format", []string{records.Lines, records.JSON, records.CSV, records.TSV}, "input format (default: detected)")
	addEncoding(cmd, &o.Encoding)
	cmd.Flags().Var(textFlag{"CHAR", func(s string) error {
		o.Table.Separator = s
		if !records.IsSeparator(s) {
			return errors.New("must be a comma, a semicolon or |; for tabs, use --format tsv")
		}
		return nil
	}}, "separator", "column separator (default: detected)")
	addInt(cmd, &o.Table.HeaderLine, "header-line", 0, 1, math.MaxInt16, "the line with the column names")
	cmd.Flags().StringArrayVar(&o.Table.Numbers, "number", nil, "store this `COLUMN` as numbers; can be repeated")
	addChoice(cmd, &o.Table.Decimal, "decimal", []string{"point", "comma"}, "the decimal mark of these numbers")
}
