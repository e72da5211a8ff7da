package rheo

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/excerpt"
)

// A position is a string in one of four forms: empty, "end", a time, or one sequence number per partition.
// ResolvePosition converts any of them to sequence numbers. For example, "12.7" means after event 12 of the first
// partition and after event 7 of the second.
//
// Users store these strings, so the formats can't change. The rheo command also parses the last form in cli/flags.go,
// and builds it in cli/wait.go.

// Position is a point in a stream. It is a string, so you can save it in a file, a column or a cookie.
// [Stream.Tail] sets it to a sequence number per partition followed by the stream's ID, as in "12.7@3k9x0c1mz8w2p".
// The @ suffix is optional, and Tail does not add it to a position that consists only of sequence numbers.
//
// Using a position beyond the end of a partition fails with [ErrInvalid]. Using one from a different stream, even
// one with the same name, fails with [ErrNotFound].
type Position string

const (
	// Beginning is the position before the first event. It is the empty string, so a missing cookie, for example,
	// also starts here.
	Beginning Position = ""
	// End is the position after the last event. Reading from it returns only events appended from now on.
	End Position = "end"
)

// PositionAt returns the position just before each partition's first event with a timestamp at or after t. Reading
// from there returns all subsequent events, even those with earlier timestamps.
func PositionAt(t time.Time) Position {
	return Position(storedTime(t).Format(time.RFC3339Nano)) // same precision as event timestamps
}

func (p Position) parseTime() (t time.Time, isTime bool) {
	t, err := time.Parse(time.RFC3339Nano, string(p))
	return t, err == nil
}

func (p Position) hasOnlySequences() bool {
	return p != Beginning && strings.Trim(string(p), "0123456789.") == ""
}

func positionAfter(sequences []int64, streamID string) Position {
	text := make([]byte, 0, 8*len(sequences)+1+len(streamID))
	for i, sequence := range sequences {
		if i > 0 {
			text = append(text, '.')
		}
		text = strconv.AppendInt(text, sequence, 10)
	}
	if streamID != "" {
		text = append(append(text, '@'), streamID...)
	}
	return Position(text)
}

// ResolvePosition returns, for each partition, the sequence number of the last event before the position, or 0 if
// there is none. Use it to tell whether an event lies before or after [End] or a point in time.
func (s *Stream) ResolvePosition(ctx context.Context, p Position) ([]int64, error) {
	if err := s.checkCall(ctx); err != nil {
		return nil, s.wrapError("resolve a position of", err)
	}
	sequences, err := s.resolvePosition(ctx, p)
	return sequences, s.wrapError("resolve a position of", err)
}

func (s *Stream) resolvePosition(ctx context.Context, p Position) ([]int64, error) {
	info, err := s.readInfo(ctx, s.client.store)
	if err != nil {
		return nil, err
	}
	return s.resolveIn(ctx, &info, p)
}

// resolveIn is like resolvePosition, for callers that have just read the stream's info.
func (s *Stream) resolveIn(ctx context.Context, info *StreamInfo, p Position) ([]int64, error) {
	switch p {
	case Beginning:
		return make([]int64, len(info.Last)), nil
	case End:
		return slices.Clone(info.Last), nil
	}
	if t, isTime := p.parseTime(); isTime {
		return s.resolveTime(ctx, info, t)
	}
	sequences, id, hasID := strings.Cut(string(p), "@")
	var after []int64
	for part := range strings.SplitSeq(sequences, ".") {
		sequence, err := strconv.ParseInt(part, 10, 64)
		if err != nil || sequence < 0 || hasID && id == "" {
			return nil, invalidf("position", "%q is not valid; use Beginning, End, PositionAt, or a position that Tail has set", p)
		}
		after = append(after, sequence)
	}
	if hasID && info.ID != "" && id != info.ID {
		return nil, fmt.Errorf("%w: the position %q belongs to another stream, perhaps a deleted one with this name; "+
			"if this stream is a copy with the same sequences, leave out the @ and everything after it", ErrNotFound, excerpt.Of(string(p)))
	}
	if len(after) != len(info.Last) {
		return nil, invalidf("position", "%q does not belong to this stream, which has %d partitions", p, len(info.Last))
	}
	for partition, last := range info.Last {
		if after[partition] > last {
			return nil, invalidf("position", "%q is after the end: the last sequence of partition %d is %d; "+
				"if the database has lost events, give a time before the loss", p, partition, last)
		}
	}
	return after, nil
}

// resolveTime returns, for each partition, the sequence number just before the first event with a timestamp at or after
// t, or the partition's end if there is no such event.
func (s *Stream) resolveTime(ctx context.Context, info *StreamInfo, t time.Time) ([]int64, error) {
	if err := checkTimestamp(t); err != nil {
		return nil, err
	}
	found, err := s.findFirstUpTo(ctx, info, info.Last, timesSince(t))
	if err != nil {
		return nil, err
	}
	after := slices.Clone(info.Last)
	for partition, first := range found {
		if first.Sequence > 0 {
			after[partition] = first.Sequence - 1
		}
	}
	return after, nil
}
