package cli

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// This file defines the flag types that several commands share. Each validates its value during parsing, so that a bad
// value fails the command before it opens a store.

type intFlag struct {
	to        *int
	low, high int
}

func (f intFlag) String() string {
	if f.to == nil || *f.to == 0 {
		return ""
	}
	return strconv.Itoa(*f.to)
}

func (intFlag) Type() string { return "N" }

func (f intFlag) Set(s string) error {
	n, err := strconv.Atoi(s)
	if err != nil || n < f.low || n > f.high {
		return fmt.Errorf("must be a whole number from %d to %d", f.low, f.high)
	}
	*f.to = n
	return nil
}

type countFlag struct{ to *int64 }

func (countFlag) String() string { return "" }
func (countFlag) Type() string   { return "N" }

func (f countFlag) Set(s string) error {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < 1 {
		return errors.New("must be a whole number of at least 1")
	}
	*f.to = n
	return nil
}

func addCount(cmd *cobra.Command, to *int64, name, usage string) {
	cmd.Flags().Var(limitFlag{countFlag{to}, func() { *to = -1 }}, name, usage)
}

// intsFlag is a comma-separated list of integers.
type intsFlag struct {
	to        *[]int
	low, high int
	isSet     *bool
}

func (f intsFlag) String() string {
	if f.to == nil {
		return ""
	}
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(*f.to), " ", ","), "[]")
}

func (intsFlag) Type() string { return "N,..." }

func (f intsFlag) Set(s string) error {
	if !*f.isSet {
		// The first explicit value replaces the default.
		*f.to = nil
		*f.isSet = true
	}
	for word := range strings.SplitSeq(s, ",") {
		var n int
		if err := (intFlag{&n, f.low, f.high}).Set(strings.TrimSpace(word)); err != nil {
			return fmt.Errorf("%q %w", word, err)
		}
		*f.to = append(*f.to, n)
	}
	return nil
}

func addInt(cmd *cobra.Command, to *int, name string, value, low, high int, usage string) {
	*to = value
	cmd.Flags().Var(intFlag{to, low, high}, name, usage)
}

func addInts(cmd *cobra.Command, to *[]int, name string, value []int, low, high int, usage string) {
	*to = value
	cmd.Flags().Var(intsFlag{to, low, high, new(bool)}, name, usage)
}

// limitFlag wraps another flag so that it also accepts "none", which removes the limit.
type limitFlag struct {
	pflag.Value
	remove func()
}

func (f limitFlag) Set(s string) error {
	if s == "none" {
		f.remove()
		return nil
	}
	if err := f.Value.Set(s); err != nil {
		return fmt.Errorf("%w, or none", err)
	}
	return nil
}

func addAge(cmd *cobra.Command, to *time.Duration, low time.Duration, name, usage string) {
	cmd.Flags().Var(limitFlag{durationFlag{to, low, maxAge}, func() { *to = -1 }}, name, usage)
}

// maxAge is longer than anyone keeps events, but still fits in a time.Duration.
const maxAge = 32767 * day

func addDelay(cmd *cobra.Command, to *time.Duration, name, usage string) {
	cmd.Flags().Var(durationFlag{to, time.Millisecond, store.MaxDelay}, name, usage)
}

type positionFlag struct{ to *rheo.Position }

func (f positionFlag) String() string { return "" }
func (f positionFlag) Type() string   { return "POSITION" }

func (f positionFlag) Set(s string) (err error) {
	*f.to, err = parsePosition(s)
	return err
}

const positionHelp = `POSITION is "beginning", "end", a time such as 2018-02-01 or 24h (a day ago), or
a position printed by "rheo tail", or the last sequence of each partition, such
as 12.0.7.`

// sequences matches a position as reported by [rheo.Stream.Tail].
var sequences = regexp.MustCompile(`^\d+(\.\d+)*(@\w+)?$`)

func parsePosition(s string) (rheo.Position, error) {
	s = strings.TrimSpace(s)
	switch {
	case s == "beginning":
		return rheo.Beginning, nil
	case s == "end":
		return rheo.End, nil
	case sequences.MatchString(s):
		return rheo.Position(s), nil
	}
	t, err := parseTime(s)
	if err != nil || strings.HasPrefix(s, "-") {
		return "", errors.New("must be beginning, end, a time such as 2018-02-01, or a position that rheo tail has printed")
	}
	return rheo.PositionAt(t), nil
}

func addChoice(cmd *cobra.Command, to *string, name string, choices []string, usage string) {
	cmd.Flags().Var(choiceFlag{to, choices}, name, usage)
	_ = cmd.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(choices, cobra.ShellCompDirectiveNoFileComp))
}

type choiceFlag struct {
	to      *string
	choices []string
}

func (f choiceFlag) String() string {
	if f.to == nil {
		return ""
	}
	return *f.to
}

func (f choiceFlag) Type() string { return strings.Join(f.choices, "|") }

func (f choiceFlag) Set(s string) error {
	if !slices.Contains(f.choices, s) {
		choices := strings.Join(f.choices[:len(f.choices)-1], ", ")
		last := f.choices[len(f.choices)-1]
		if choices == "" {
			return fmt.Errorf("must be %s", last)
		}
		return fmt.Errorf("must be %s or %s", choices, last)
	}
	*f.to = s
	return nil
}

const filterHelp = `An event must match all flags. You can repeat --id, --key and --type to match
any of several values, and --where to require several conditions. Each condition
has the form 'FIELD OP VALUE':

  FIELD  payload.NAME, metadata.NAME, id, key, type, timestamp, partition or
         sequence. For nested values, write payload.customer.country or
         payload.items.0.price. If a name contains a dot, a space or one of
         = ! < >, write a backslash before it.
  OP     = != > >= < <=, in (VALUE is a JSON list), exists (without VALUE)
  VALUE  JSON, or text without quotes. In a payload, "1" does not equal 1.`

func addFilter(cmd *cobra.Command, f *rheo.Filter) {
	addFilterFlags(cmd, f, &period{since: &f.Since, before: &f.Before})
}

// addScheduledFilter is like addFilter, for events that lie in the future.
func addScheduledFilter(cmd *cobra.Command, f *rheo.Filter) {
	addFilterFlags(cmd, f, &period{since: &f.Since, before: &f.Before, isAhead: true})
}

func addFilterFlags(cmd *cobra.Command, f *rheo.Filter, p *period) {
	cmd.Flags().StringArrayVar(&f.IDs, "id", nil, "events with this `ID`")
	cmd.Flags().StringArrayVar(&f.Keys, "key", nil, "events with this `KEY`")
	cmd.Flags().StringArrayVar(&f.Types, "type", nil, "events of this `TYPE`")
	cmd.Flags().Var(p.sinceFlag(), "since", "events since this time: 2018-02-01, or 7d for a week")
	cmd.Flags().Var(p.beforeFlag(), "before", "events before this time")
	cmd.Flags().Var(whereFlag{&f.Where}, "where", "events that meet this condition")
}

// newFilterCommand returns a command that requires at least one filter flag. advice completes the error for a missing
// filter, by saying how to act on all events.
func (a *app) newFilterCommand(
	use, short string, args cobra.PositionalArgs, filter *rheo.Filter, advice func(args []string) string,
	run func(ctx context.Context, args []string) error,
) *cobra.Command {
	cmd := a.refuseEmptyFlags(a.newCommand(use, short, args, run))
	runCommand := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !hasFilter(cmd) {
			return usagef("say which events, for example with %s", advice(args))
		}
		return runCommand(cmd, args)
	}
	addFilter(cmd, filter)
	return cmd
}

// hasFilter reports whether any of addFilter's flags was given.
func hasFilter(cmd *cobra.Command) bool {
	return slices.ContainsFunc([]string{"id", "key", "type", "since", "before", "where"}, cmd.Flags().Changed)
}

// keepConditions also saves the values of --where as the user typed them, for suggested commands.
func keepConditions(cmd *cobra.Command, to *[]string) {
	where := cmd.Flags().Lookup("where")
	parser := where.Value
	where.Value = textFlag{parser.Type(), func(text string) error {
		*to = append(*to, text)
		return parser.Set(text)
	}}
}

type whereFlag struct{ to *[]rheo.Condition }

func (f whereFlag) String() string { return "" }
func (f whereFlag) Type() string   { return "CONDITION" }

func (f whereFlag) Set(s string) error {
	c, err := parseCondition(s)
	if err != nil {
		return err
	}
	*f.to = append(*f.to, c)
	return nil
}
