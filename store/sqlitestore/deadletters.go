package sqlitestore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// A dead letter's row has the group, the event's primary key (the place column), the attempts and the reason. A
// partition's dead letters therefore form one contiguous key range.

func (g *group) addDeadLetters(ctx context.Context, tx *transaction, partition int, dead []ledger.Dead, now time.Time) error {
	for _, d := range dead {
		for sequence := d.From; sequence <= d.To; sequence++ {
			_, err := tx.write(ctx, "add-dead-letter", g.id, g.stream.placeOf(partition, sequence), d.Attempts, d.Reason, now.UnixMicro())
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (g *group) removeDeadLetters(ctx context.Context, tx *transaction, partition int, from, to int64) error {
	_, err := tx.write(ctx, "remove-dead-letters", g.id, g.stream.placeOf(partition, from), g.stream.placeOf(partition, to))
	return err
}

func (g *group) deadLettersIn(ctx context.Context, from *session, partition int, ranges []store.Range) ([]store.Range, error) {
	if len(ranges) == 0 {
		return nil, nil
	}
	var sequences []int64
	var place int64
	err := from.queryRows(ctx, "dead-letter-places", []any{&place}, func() error {
		if _, sequence := g.stream.splitPlace(place); storeparts.InRanges(ranges, sequence) {
			sequences = append(sequences, sequence)
		}
		return nil
	}, g.id, g.stream.placeOf(partition, ranges[0].From), g.stream.placeOf(partition, ranges[len(ranges)-1].To))
	return storeparts.RangesOf(sequences), err
}

// DeadLetters implements [rheo.Store].
func (s *sqliteStore) DeadLetters(
	ctx context.Context, stream, group string, after *rheo.DeadLetter, limit int,
) ([]rheo.DeadLetter, error) {
	g, err := s.readGroup(ctx, stream, group)
	if err != nil {
		return nil, err
	}
	var afterPlace int64
	if after != nil {
		afterPlace = g.stream.placeOf(after.Partition, after.Sequence)
	}
	var letters []rheo.DeadLetter
	var letter rheo.DeadLetter
	var failedAt int64
	reader := newEventReader(g.stream, &letter.Attempts, &letter.Reason, &failedAt)
	err = s.session.queryRows(ctx, "dead-letters", reader.dest, func() error {
		var err error
		letter.Event, err = reader.decode()
		if letter.Payload == nil { // the event is missing
			letter.Event = rheo.Event{Stream: letter.Stream, Partition: letter.Partition, Sequence: letter.Sequence}
		}
		letter.FailedAt = time.UnixMicro(failedAt).UTC()
		letters = append(letters, letter)
		return err
	}, g.id, afterPlace, limit)
	return letters, err
}

// LastDeadLetters implements [rheo.LastDeadLetterReader].
func (s *sqliteStore) LastDeadLetters(ctx context.Context, stream, group string, limit int) (letters []rheo.DeadLetter, err error) {
	g, err := s.readGroup(ctx, stream, group)
	if err != nil {
		return nil, err
	}
	var letter rheo.DeadLetter
	var place, failedAt int64
	for p := range g.stream.config.Partitions {
		err := s.session.queryRows(ctx, "last-dead-letters", []any{&place, &letter.Attempts, &letter.Reason, &failedAt}, func() error {
			letter.Partition, letter.Sequence = g.stream.splitPlace(place)
			letter.FailedAt = time.UnixMicro(failedAt).UTC()
			letters = append(letters, letter)
			return nil
		}, g.id, g.stream.placeOf(p, 0), g.stream.placeOf(p, maxSequence), limit)
		if err != nil {
			return nil, err
		}
	}
	return letters, nil
}

// FindKept implements [store.KeptFinder].
func (s *sqliteStore) FindKept(ctx context.Context, r store.KeptRequest) (places []store.Place, err error) {
	st, err := s.readStream(ctx, r.Stream)
	if err != nil {
		return nil, err
	}
	statement := "kept-by-id"
	values := r.IDs
	if len(r.Keys) > 0 {
		statement = "kept-by-key"
		values = r.Keys
	}
	var place int64
	err = s.session.queryRows(ctx, statement, []any{&place}, func() error {
		partition, sequence := st.splitPlace(place)
		places = append(places, store.Place{Partition: partition, Sequence: sequence})
		return nil
	}, string(rheo.JSON(values)), st.id, r.Limit)
	return places, err
}
