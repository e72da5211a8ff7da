package dashboard

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
)

// A hanging handler produces no error, so it would not appear among the failures. This file lists the events that have
// been in flight longest, and lets users cancel their handlers.

const giveUpInFlight = "give-up-in-flight"

var giveUpInFlightAction = action{
	Name: giveUpInFlight, Verb: "Give up on", When: " in flight", Past: "given up", Thing: "event", IsFinal: true,
	Explain: "The handler's context is cancelled within five seconds, and its transaction cannot commit. When the handler has returned, " +
		"the event becomes a dead letter of %s. This does not undo the work that the handler has done so far.",
	Missed:   "Its handler has finished since the count, or somebody has already given up on it.",
	concerns: (*Dashboard).listUnfinished,
	run: func(ctx context.Context, g *rheo.Group, chosen []failure) (int, error) {
		return g.GiveUpInFlight(ctx, asPendingEvents(chosen)...)
	},
}

func (v *view) offerGiveUp(id groupID, e *rheo.Event) offer {
	o := v.offer(giveUpInFlight, selection{groupID: id}.only(positionOf(e)), failure{ID: e.ID})
	o.Label = "Give up in " + id.Group + "…"
	o.Why = "To stop the handler of " + id.Group
	return o
}

type workRow struct {
	*pendingEvent
	GiveUp offer
}

// SeenFor returns how long the dashboard has seen the event in flight.
func (r workRow) SeenFor() time.Duration { return time.Since(r.Seen) }

// listWork returns the events that have been in flight longest. A long job between two steps counts as in flight.
func (v *view) listWork(id groupID, pending []pendingEvent) []workRow {
	const most = 5
	var rows []workRow
	for i := range pending {
		if e := &pending[i]; e.Consumer != "" || e.Progress != "" && e.Until.IsZero() {
			rows = append(rows, workRow{pendingEvent: e})
		}
	}
	slices.SortStableFunc(rows, func(a, b workRow) int { return a.Seen.Compare(b.Seen) })
	rows = rows[:min(len(rows), most)]
	for i := range rows {
		rows[i].GiveUp = v.offerGiveUp(id, &rows[i].Event)
	}
	return rows
}
