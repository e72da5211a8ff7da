package sqlitetest_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/inbox"
	"github.com/rheo-go/rheo/internal/redriveplan"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// inboxPrices is a group with an inbox, whose operator follows a redrive's advice.
type inboxPrices struct {
	*testing.T
	db       *sql.DB
	memory   *memstore.Store
	group    *rheo.Group
	applied  []string // event IDs
	commands []string
}

func newInboxPrices(t *testing.T) *inboxPrices {
	t.Helper()
	p := &inboxPrices{T: t, memory: memstore.New(nil)}
	var err error
	p.db, err = openEffects(t.Context(), mattnWAL, filepath.Join(t.TempDir(), "prices"))
	p.check(err)
	t.Cleanup(func() { p.db.Close() })
	client := rheo.New(p.memory, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
	stream, err := client.EnsureStream(t.Context(), "prices", &rheo.StreamConfig{Partitions: 1})
	p.check(err)
	p.group, err = stream.EnsureGroup(t.Context(), "table", nil)
	p.check(err)
	return p
}

func (p *inboxPrices) check(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

func (p *inboxPrices) add(key string, ids ...string) {
	for _, id := range ids {
		_, err := p.group.Stream().Append(p.Context(), rheo.Event{ID: id, Key: key})
		p.check(err)
	}
}

func (p *inboxPrices) drain(rejected ...string) {
	_, err := rheo.NewConsumer(p.group, inbox.HandleSQLTx(p.db, func(_ context.Context, _ *sql.Tx, d *rheo.Delivery, _ json.RawMessage) error {
		if slices.Contains(rejected, d.ID) {
			return rheo.Reject(errors.New("a bug"))
		}
		p.applied = append(p.applied, d.ID)
		return nil
	}), nil).Drain(p.Context())
	p.check(err)
}

// crashAfterCommit leaves an event with a row in the inbox, but without an acknowledgement.
func (p *inboxPrices) crashAfterCommit(key, id string) {
	p.add(key, id)
	fetched, _, err := p.memory.Fetch(p.Context(), store.FetchRequest{Stream: "prices", Group: "table", Consumer: "dead", Max: 1, LeaseDuration: time.Minute})
	p.check(err)
	_, err = p.db.ExecContext(p.Context(), "INSERT INTO rheo_inbox VALUES ('prices', 'table', 0, ?, 0)", id)
	p.check(err)
	p.applied = append(p.applied, id)
	release := []store.Settlement{{Lease: fetched[0].Lease, Outcome: store.Release}} // saves waiting for the lease to expire
	_, err = p.memory.Settle(p.Context(), store.SettleRequest{Stream: "prices", Group: "table", Settlements: release})
	p.check(err)
}

func (p *inboxPrices) redrive() []redriveplan.Step {
	_, refusal := p.group.RedriveAll(p.Context(), rheo.Filter{})
	if refusal == nil || !strings.Contains(refusal.Error(), "rheo_inbox") {
		p.Fatalf("the redrive has returned %v", refusal)
	}
	return redriveplan.New(p.Context(), p.group, refusal).Steps
}

func (p *inboxPrices) follow(steps []redriveplan.Step) {
	ctx := p.Context()
	for _, step := range steps {
		p.commands = append(p.commands, step.Command)
		var err error
		switch {
		case step.RepeatsRedrive:
			p.follow(p.redrive())
		case step.SQL != "":
			_, err = p.db.ExecContext(ctx, step.SQL)
		case step.Command == "group pause":
			err = p.group.Pause(ctx, step.Flags[1], time.Time{})
		case step.Command == "replay":
			_, err = p.group.Replay(ctx, rheo.Filter{Keys: []string{step.Flags[1]}})
		case step.Command == "group seek":
			err = p.group.Seek(ctx, rheo.Position(step.Arguments[2]))
		case step.Command == "group resume":
			err = p.group.Resume(ctx)
		}
		p.check(err)
	}
}

// A plain replay would apply the old price, and skip the newer ones as duplicates.
func TestAdviceForAnInboxLeavesTheNewPrice(t *testing.T) {
	p := newInboxPrices(t)
	p.add("tea", "old", "it's new")
	p.drain("old")
	steps := p.redrive()
	p.add("tea", "newer") // while the operator is reading the advice
	p.drain()
	p.crashAfterCommit("rice", "rice")
	p.follow(steps)
	p.drain()
	want := []string{"it's new", "newer", "rice", "old", "it's new", "newer"}
	if !slices.Equal(p.applied, want) || !slices.Equal(p.commands, []string{"group pause", "", "", "replay", "group resume"}) {
		t.Errorf("the steps %q have applied %q", p.commands, p.applied)
	}
}

func TestAdviceForAnInboxSeeksForManyKeys(t *testing.T) {
	p := newInboxPrices(t)
	keys := []string{"a", "b", "c", "d"}
	for _, key := range keys {
		p.add(key, key, key+" new")
	}
	p.drain(keys...)
	p.applied = nil
	p.follow(p.redrive())
	p.drain()
	for _, key := range keys {
		if old := slices.Index(p.applied, key); old < 0 || slices.Index(p.applied, key+" new") < old {
			t.Errorf("the steps %q have applied %q", p.commands, p.applied)
		}
	}
}

// MySQL would read the backslash as an escape, and the rest of the ID as SQL.
func TestAdviceForAnInboxListsNoIDThatItCannotQuote(t *testing.T) {
	p := newInboxPrices(t)
	p.add("tea", "old", `a\'b`)
	p.drain("old")
	p.check(p.group.Pause(t.Context(), "maintenance", time.Time{}))
	steps := p.redrive()
	if len(steps) != 2 || steps[0].Command != "query" || !slices.Equal(steps[0].Flags, steps[1].Flags) {
		t.Errorf("the steps are %+v", steps)
	}
}
