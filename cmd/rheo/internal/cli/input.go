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

// This file opens what rheo append and rheo import read: a file, or standard input. Package records splits it into JSON
// values.

const (
	maxPayload = 1 << 20 // the limit of rheo.Options.MaxPayload
	// maxLine limits the memory that a line of input can take. A payload that is a little too large is still read, so that the
	// message can say how large it is.
	maxLine = 2 * maxPayload
)

// input has events to append.
type input struct {
	name   string
	reader io.Reader
	close  func() error
	file   io.Seeker // nil if it can only be read once
	size   int64     // 0 if unknown
	read   atomic.Int64
}

// Read implements [io.Reader]. It counts the bytes.
func (in *input) Read(p []byte) (int, error) {
	n, err := in.reader.Read(p)
	in.read.Add(int64(n))
	return n, err
}

// inputName returns the file that the arguments "STREAM [FILE|-]" name.
func inputName(args []string) string {
	if len(args) < 2 {
		return "-"
	}
	return args[1]
}

// openInput opens the file, or standard input if the name is "-".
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

// rewind goes back to where the input began.
func (in *input) rewind(start int64) error {
	in.read.Store(0)
	_, err := in.file.Seek(start, io.SeekStart)
	return err
}

// readResult is a record, or why there is none.
type readResult struct {
	records.Record
	err error
}

// readAhead calls next in a goroutine, so that neither a batch nor the end of ctx has to wait for it. An error is the last result. If a
// read blocks when ctx is cancelled, the goroutine stays until the process ends.
func readAhead(ctx context.Context, next func() (records.Record, error)) <-chan readResult {
	const ahead = 8 // each may be large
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

// formatPlace returns where a record is, as editors understand it.
func (in *input) formatPlace(p records.Place) string {
	if p.Element > 0 {
		return fmt.Sprintf("%s:%d (%v)", in.name, p.Line, p)
	}
	return fmt.Sprintf("%s:%d", in.name, p.Line)
}

// textFlag is a text that a function checks and stores.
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
	}}, "encoding", "input encoding, such as windows-1252 (default: UTF-8 or UTF-16)")
}

// addFormat adds the flags that say how to read a file.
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
