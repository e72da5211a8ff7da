package rheo

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
)

// Creating or deleting a group by mistake is expensive: a new group handles the whole stream again, and may send a year
// of emails. Neither can be refused, so both leave a line in the log with the numbers that show the mistake.

// logCreation says how many events a new group will handle, and how many it has come too late for. After has the sequences after which it
// begins. A group that was created by mistake, for example by a restart after it was deleted, handles all these events again.
func (g *Group) logCreation(ctx context.Context, start Position, stream *StreamInfo, after []int64) {
	_, err := time.Parse(time.RFC3339Nano, string(start))
	startsAtTime := err == nil
	var events, removed int64
	for p, cursor := range after {
		lastRemoved := stream.First[p] - 1
		if startsAtTime && cursor == lastRemoved {
			cursor = 0 // nobody knows the times of the removed events, so all of them count
		}
		events += max(0, stream.Last[p]-max(cursor, lastRemoved))
		removed += max(0, lastRemoved-cursor)
	}
	attrs := []slog.Attr{slog.Int64("events", events), slog.Int64("removed", removed)}
	if removed > 0 {
		g.newLogger().LogAttrs(ctx, slog.LevelWarn, "group created; retention has already removed events that it may need", attrs...)
		return
	}
	g.newLogger().LogAttrs(ctx, slog.LevelInfo, "group created", attrs...)
}

// warnOfConsumers logs each of the named groups that has consumers, or each of all groups if there are no names. Call it before they are
// deleted. It returns an error only if the store cannot be reached, because a damaged group must not keep you from deleting it.
func (s *Stream) warnOfConsumers(ctx context.Context, message string, names ...string) error {
	groups, err := s.client.store.Groups(store.AllowPending(ctx), s.name, names...)
	if errors.Is(err, ErrUnavailable) {
		return err
	}
	runningHere := s.client.listRunning()
	for i := range groups {
		g := s.Group(groups[i].Name)
		if groups[i].HasConsumers || groups[i].InFlight > 0 || slices.Contains(runningHere, g.storeName()) {
			g.newLogger().LogAttrs(ctx, slog.LevelWarn, message, slog.Duration("last_report", groups[i].Idle.Round(time.Second)))
		}
	}
	return nil
}
