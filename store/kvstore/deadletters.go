package kvstore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Each dead letter has its own key, which ends with the partition and sequence number, so one scan lists a group's dead
// letters in order.

// deadLetter is the stored form of a dead letter. The event itself stays under its key in the log.
type deadLetter struct {
	Partition int
	Sequence  int64
	Attempts  int
	Reason    string
	FailedAt  time.Time
}

// DeadLetters implements [rheo.Store].
func (k *kvStore) DeadLetters(ctx context.Context, streamName, name string, after *rheo.DeadLetter, limit int) ([]rheo.DeadLetter, error) {
	return withGroup(ctx, k.db.View, streamName, name, func(g *group) (letters []rheo.DeadLetter, _ error) {
		from := g.deadPrefix()
		if after != nil {
			from = g.deadKey(after.Partition, after.Sequence+1)
		}
		for entry := range g.tx.scanRange(from, prefixEnd(g.deadPrefix())) {
			var d deadLetter
			if len(letters) == limit || !g.tx.decodeJSON(entry, &d) {
				break
			}
			event := g.stream.getEvent(d.Partition, d.Sequence)
			letters = append(letters, rheo.DeadLetter{Event: event, Attempts: d.Attempts, Reason: d.Reason, FailedAt: d.FailedAt})
		}
		return letters, nil
	})
}

func (g *group) findDeadLetters(p int, ranges ...store.Range) (sequences []int64) {
	for _, r := range ranges {
		for entry := range g.tx.scanRange(g.deadKey(p, r.From), g.deadKey(p, r.To)+"\x00") {
			var d deadLetter
			if g.tx.decodeJSON(entry, &d) {
				sequences = append(sequences, d.Sequence)
			}
		}
	}
	return sequences
}

func (g *group) removeDeadLetters(p int, ranges ...store.Range) {
	for _, sequence := range g.findDeadLetters(p, ranges...) {
		g.tx.deleteKey(g.deadKey(p, sequence))
	}
}
