package cli

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/times"
)

const day = 24 * time.Hour

// formatLimit formats a duration the way a user would type it, such as "30d".
func formatLimit(d time.Duration) string {
	switch {
	case d > day && d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	case d > 0 && d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour)
	case d > 0 && d%time.Minute == 0:
		return fmt.Sprintf("%dm", d/time.Minute)
	}
	return d.String()
}

type durationFlag struct {
	to        *time.Duration
	low, high time.Duration
}

func (f durationFlag) String() string {
	if f.to == nil || *f.to == 0 {
		return ""
	}
	return f.to.String()
}

func (durationFlag) Type() string { return "DURATION" }

func (f durationFlag) Set(s string) error {
	d, err := times.ParseDuration(s)
	if err == nil && d >= f.low && d <= f.high {
		*f.to = d
		return nil
	}
	var examples []string
	for _, example := range []time.Duration{500 * time.Millisecond, 30 * time.Second, 15 * time.Minute, 12 * time.Hour, 30 * day} {
		if example >= f.low && example <= f.high {
			examples = append(examples, formatLimit(example))
		}
	}
	return fmt.Errorf("must be a duration from %s to %s, such as %s", formatLimit(f.low), formatLimit(f.high), strings.Join(examples, ", "))
}

// period is a pair of flags such as --since and --before. They are resolved together, because the day that a time of
// day means can depend on the other end.
type period struct {
	since, before *time.Time
	isAhead       bool // a time of day means its next occurrence
	refusesZero   bool

	start, end times.Bound
}

func (p *period) sinceFlag() textFlag  { return p.newFlag(&p.start) }
func (p *period) beforeFlag() textFlag { return p.newFlag(&p.end) }

func (p *period) newFlag(bound *times.Bound) textFlag {
	parse := parseTime
	if p.refusesZero {
		parse = parseNonZeroTime
	}
	return textFlag{"TIME", func(text string) error {
		t, err := parse(text)
		if err != nil {
			return err
		}
		*bound = times.Bound{Text: text, Time: t}
		*p.since, *p.before = times.ResolvePeriod(p.start, p.end, time.Now(), p.isAhead)
		return nil
	}}
}

func newNonZeroTimeFlag(to *time.Time) textFlag {
	return textFlag{"TIME", func(text string) (err error) {
		*to, err = parseNonZeroTime(text)
		return err
	}}
}

// parseNonZeroTime refuses the zero time, which would count as no limit and select everything.
func parseNonZeroTime(text string) (time.Time, error) {
	t, err := parseTime(text)
	if err == nil && t.IsZero() {
		return t, errors.New("must be a time such as 2018-02-01, or 1h for an hour ago")
	}
	return t, err
}

// parseTime parses a time flag. A duration means that long ago.
func parseTime(s string) (time.Time, error) { return times.Reader{}.ParseNear(s, time.Now(), false) }
