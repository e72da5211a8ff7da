package database

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// This file defines checks and findings, and the checks that several databases share. Each database's own checks and
// sandbox are in a file named after it.

// Level says how serious a finding is.
type Level string

// The levels.
const (
	OK      Level = "ok"
	Note    Level = "note"    // good to know, and often intended
	Skipped Level = "skipped" // there is nothing to check, or no permission to check it
	Warning Level = "warning" // needs attention
	Problem Level = "problem" // events can be lost, or Rheo cannot work as promised
)

// Finding is one result of a check.
type Finding struct {
	Check string `json:"check"`
	Level Level  `json:"level"`
	// Cause is set only for findings about groups. Package diagnosis defines its values.
	Cause string `json:"cause,omitempty"`
	// Text says what was found and why it matters, and Advice what to do about it.
	Text   string `json:"text"`
	Advice string `json:"advice,omitempty"`
	// Command is a shell command or database statement to copy, shown after Advice.
	Command string `json:"command,omitempty"`
}

// Findings collects the results of one check.
type Findings []Finding

// Addf adds a finding and returns it, so that you can call Advise. The pointer is only valid until the next Addf.
func (f *Findings) Addf(level Level, format string, args ...any) *Finding {
	*f = append(*f, Finding{Level: level, Text: fmt.Sprintf(format, args...)})
	return &(*f)[len(*f)-1]
}

// Otherwisef adds an OK finding if there are no findings yet.
func (f *Findings) Otherwisef(format string, args ...any) {
	if len(*f) == 0 {
		f.Addf(OK, format, args...)
	}
}

// Has reports whether any finding has the given level.
func (f Findings) Has(level Level) bool {
	return slices.ContainsFunc(f, func(finding Finding) bool { return finding.Level == level })
}

// Advise sets the finding's advice and its optional command.
func (f *Finding) Advise(advice, command string) {
	f.Advice = advice
	f.Command = command
}

// Check examines one subject, such as durability.
type Check struct {
	Name string
	// Promise states what holds if the check finds no problem. rheo prove prints it.
	Promise string
	// Essential is true if a problem makes the store unusable, so that later checks must be skipped.
	Essential bool
	Examine   examineFunc
}

type examineFunc = func(ctx context.Context, found *Findings) error

// Run returns the check's findings. An error counts as a problem, so that a check never passes by accident.
func (c Check) Run(ctx context.Context) Findings {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var found Findings
	if err := c.Examine(ctx, &found); err != nil {
		found.Addf(Problem, "%v", err)
	}
	for i := range found {
		found[i].Check = c.Name
	}
	return found
}

func storeCheck(examine examineFunc) Check {
	return Check{
		Name: "store", Promise: "Rheo can use this database", Essential: true,
		Examine: func(ctx context.Context, found *Findings) error {
			if err := examine(ctx, found); err != nil {
				found.Addf(Problem, "%v", err).Advise("Check the URL of the store, and that this machine and this user may use it.", "")
			}
			return nil
		},
	}
}

func durabilityCheck(examine examineFunc) Check {
	return Check{Name: "durability", Promise: "the settings let confirmed events survive a crash", Examine: examine}
}

// An adviser is a store that can report server settings that it can't work with.
type adviser interface {
	Advise(ctx context.Context) ([]string, error)
	Close() error
}

func settingsCheck(open func() adviser) Check {
	examine := func(ctx context.Context, found *Findings) error {
		s := open()
		advice, err := s.Advise(ctx)
		if err := errors.Join(err, s.Close()); err != nil {
			return err
		}
		for _, sentence := range advice {
			found.Addf(Problem, "%s.", sentence)
		}
		found.Otherwisef("None changes what Rheo stores or reads.")
		return nil
	}
	return Check{Name: "settings", Promise: "no setting changes what Rheo stores or reads", Examine: examine}
}

// Inspector is a store that can detect outside changes to its schema.
type Inspector interface {
	Inspect(ctx context.Context) ([]store.Defect, error)
	Close() error
}

var levelOfSeverity = map[store.Severity]Level{
	store.SeverityNote: Note, store.SeverityWarning: Warning, store.SeverityProblem: Problem,
}

func structureCheck(open func() Inspector) Check {
	examine := func(ctx context.Context, found *Findings) error {
		s := open()
		defects, err := s.Inspect(ctx)
		err = errors.Join(err, s.Close())
		if errors.Is(err, rheo.ErrRefused) {
			found.Addf(Skipped, noSchema)
			return nil
		}
		if err != nil {
			return err
		}
		for _, d := range defects {
			found.Addf(levelOfSeverity[d.Severity], "%s", d.Text).Advise(d.Remedy, d.Command)
		}
		found.Otherwisef("Nothing that Rheo relies on was changed.")
		return nil
	}
	return Check{Name: "structure", Promise: "nothing that Rheo relies on was changed in your store", Examine: examine}
}

func indexCheck(examine examineFunc) Check {
	return Check{Name: "indexes", Promise: "your store has all its indexes", Examine: examine}
}

// clockCheck compares the server's clock with this machine's.
func clockCheck(readTime func(ctx context.Context) (time.Time, error)) Check {
	examine := func(ctx context.Context, found *Findings) error {
		before := time.Now()
		server, err := readTime(ctx)
		if err != nil {
			return err
		}
		// The server read its clock sometime between before and now. Measuring from the nearer end keeps a slow reply
		// from looking like clock skew.
		difference := time.Until(server)
		direction := "ahead of"
		if server.Before(before) {
			difference = before.Sub(server)
			direction = "behind"
		}
		if difference > time.Second {
			found.Addf(Warning, "The server is %v %s this machine. Leases are safe, but the timestamps and ages of events can be wrong.",
				difference.Round(time.Second), direction).Advise("Synchronize both clocks, for example with NTP.", "")
		}
		found.Otherwisef("The server and this machine agree within a second.")
		return nil
	}
	return Check{Name: "clock", Promise: "the clocks agree", Examine: examine}
}

// checkVersion adds a problem if a version such as "15.3" is older than major.minor.
func checkVersion(found *Findings, product, version string, major, minor int) {
	has := make([]int, 2)
	if n, _ := fmt.Sscanf(version, "%d.%d", &has[0], &has[1]); n > 0 && slices.Compare(has, []int{major, minor}) < 0 {
		found.Addf(Problem, "%s %s is too old.", product, version).Advise(fmt.Sprintf("Upgrade to %d.%d or later.", major, minor), "")
	}
}

// An index is identified by its definition, because its name doesn't matter to Rheo.
type index struct {
	Table   string
	Columns string // separated by ", "
	Unique  bool
}

type neededIndex struct {
	index
	create string
}

const noSchema = "There is no up-to-date schema that this user can read."

type pingCloser interface {
	Ping(ctx context.Context) error
	Close() error
}

// hasSchema reports whether s has the current schema, and closes s. If not, it marks the check as skipped, because an
// older schema legitimately lacks the indexes of later migrations.
func hasSchema(ctx context.Context, found *Findings, s pingCloser) (bool, error) {
	err := errors.Join(s.Ping(ctx), s.Close())
	if errors.Is(err, rheo.ErrRefused) {
		found.Addf(Skipped, noSchema)
		return false, nil
	}
	return err == nil, err
}

func compareIndexes(found *Findings, needed []neededIndex, existing []index) {
	for _, i := range needed {
		if slices.Contains(existing, i.index) {
			continue
		}
		kind := "index"
		effect := "Calls get slower as the store grows."
		if i.Unique {
			kind = "unique index"
			effect = "Calls can fail, be slow, or store the same thing twice."
		}
		found.Addf(Problem, "%s has no valid %s on (%s). %s", i.Table, kind, i.Columns, effect).
			Advise("Create it. If its name is taken, drop that index first.", i.create)
	}
	found.Otherwisef("All %d indexes are there.", len(needed))
}
