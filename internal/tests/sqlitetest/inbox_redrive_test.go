package sqlitetest_test

import (
	"context"
	"database/sql"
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
	"github.com/rheo-go/rheo/store/memstore"
)

// A plain replay would apply the old price, and skip the new one as a duplicate.
func TestAdviceForAnInboxLeavesTheNewPrice(t *testing.T) {
	ctx := t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	db, err := openEffects(ctx, mattnWAL, filepath.Join(t.TempDir(), "prices"))
	check(err)
	defer db.Close()
	stream, err := rheo.New(memstore.New(nil), &rheo.Options{Logger: slog.New(slog.DiscardHandler)}).EnsureStream(ctx, "prices", nil)
	check(err)
	group, err := stream.EnsureGroup(ctx, "table", nil)
	check(err)
	_, err = stream.Append(ctx, rheo.Event{ID: "old", Key: "tea"}, rheo.Event{ID: "new", Key: "tea"})
	check(err)
	var applied []string
	drain := func(rejected string) {
		_, err := rheo.NewConsumer(group, inbox.HandleSQLTx(db, func(_ context.Context, _ *sql.Tx, d *rheo.Delivery, _ any) error {
			if d.ID == rejected {
				return rheo.Reject(errors.New("a bug"))
			}
			applied = append(applied, d.ID)
			return nil
		}), nil).Drain(ctx)
		check(err)
	}
	drain("old")

	_, refusal := group.RedriveAll(ctx, rheo.Filter{})
	if refusal == nil || !strings.Contains(refusal.Error(), "rheo_inbox") {
		t.Fatalf("the redrive has returned %v", refusal)
	}
	var commands []string
	for _, step := range redriveplan.New(ctx, group, refusal).Steps {
		commands = append(commands, step.Command)
		switch step.Command {
		case "group pause":
			err = group.Pause(ctx, "replay", time.Time{})
		case "replay":
			_, err = group.Replay(ctx, rheo.Filter{Keys: []string{"tea"}})
		case "group resume":
			err = group.Resume(ctx)
		default:
			_, err = db.ExecContext(ctx, step.SQL)
		}
		check(err)
	}
	drain("")
	if !slices.Equal(applied, []string{"new", "old", "new"}) || !slices.Equal(commands, []string{"group pause", "", "replay", "group resume"}) {
		t.Errorf("the steps %q have applied %q", commands, applied)
	}
}
