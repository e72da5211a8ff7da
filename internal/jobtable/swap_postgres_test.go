package jobtable

import (
	"math/rand/v2"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/match"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestPlainRunUsesShortStatements(t *testing.T) {
	t.Parallel()
	event := &match.Event{ID: "mail/1", Sequence: 7, Timestamp: time.Unix(1, 0)}
	inserted := new(Table).NewRow(&Stream{}, "workers", event.ID, event, time.Time{})
	running := *inserted
	running.Start(event, 5, 1, "worker")
	start := newWrite(inserted, &running)
	succeeded := running
	succeeded.End(&Outcome{Version: 5, Status: Succeeded})
	save := newWrite(&running, &succeeded)
	if got := start.choosePostgresSwap() + " " + save.choosePostgresSwap(); got != "swap_start swap_status" {
		t.Errorf("the statements are %s", got)
	}
}

// A short statement must be sent every value that the write changes.
func TestShortStatementsLoseNoChange(t *testing.T) {
	t.Parallel()
	text := "changed"
	changes := []struct {
		apply             func(*Row)
		inStart, inStatus bool
	}{
		{func(r *Row) { r.Status = Running }, true, true},
		{func(r *Row) { r.Status = Failed }, false, true},
		{func(r *Row) { r.attempts = text }, true, true},
		{func(r *Row) { r.Version++ }, true, false},
		{func(r *Row) { r.Attempt++ }, true, false},
		{func(r *Row) { r.Partition++ }, true, false},
		{func(r *Row) { r.Sequence++ }, true, false},
		{func(r *Row) { r.eventTime++ }, true, false},
		{apply: func(r *Row) { r.Error = text }},
		{apply: func(r *Row) { r.Result = &text }},
		{apply: func(r *Row) { r.Progress = &text }},
		{apply: func(r *Row) { r.UniqueKey = text }},
		{apply: func(r *Row) { r.savedKey = text }},
		{apply: func(r *Row) { r.IsCancelRequested = true }},
		{apply: func(r *Row) { r.IsErased = true }},
		{apply: func(r *Row) { r.RunAt++ }},
	}
	random := rand.New(rand.NewPCG(1, 1))
	for step := range 2000 {
		old := Row{Status: Queued, revision: random.Int64N(3)}
		row := old
		// Only a random revision identifies a row without its stream and its status.
		fits := map[string]bool{"swap": true, "swap_start": old.revision == 0, "swap_status": old.revision >= firstRandomRevision}
		for _, change := range changes {
			if random.IntN(8) == 0 {
				change.apply(&row)
				fits["swap_start"] = fits["swap_start"] && change.inStart
				fits["swap_status"] = fits["swap_status"] && change.inStatus
			}
		}
		if name := newWrite(&old, &row).choosePostgresSwap(); !fits[name] {
			t.Fatalf("step %d: %s can't turn %+v into %+v", step, name, old, row)
		}
	}
}
