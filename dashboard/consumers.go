package dashboard

import (
	"slices"
	"sync"
	"time"
)

// The picture of a partition marks each event in flight with its consumer, and has room for one letter. This file gives
// the consumers of a group the letters A, B, C and so on, and keeps them the same from one update to the next.

// consumerLetters gives each consumer of a group a letter, because the names of processes are too long for the pictures.
type consumerLetters struct {
	mu      sync.Mutex
	byGroup map[groupID][]seenConsumer // the first one is A
}

type seenConsumer struct {
	name string
	last time.Time
}

// letterOf returns the letter of a consumer. It keeps the letter until it has had no events for ten minutes.
func (l *consumerLetters) letterOf(group groupID, name string) string {
	const kept = 10 * time.Minute
	l.mu.Lock()
	defer l.mu.Unlock()
	seen := l.byGroup[group]
	i := slices.IndexFunc(seen, func(c seenConsumer) bool { return c.name == name })
	if i < 0 {
		i = slices.IndexFunc(seen, func(c seenConsumer) bool { return time.Since(c.last) > kept })
	}
	if i < 0 {
		i = len(seen)
		seen = append(seen, seenConsumer{})
	}
	seen[i] = seenConsumer{name, time.Now()}
	if l.byGroup == nil {
		l.byGroup = make(map[groupID][]seenConsumer)
	}
	l.byGroup[group] = seen
	return letter(i)
}

// letter returns A to Z, and then AA, AB and so on.
func letter(i int) string {
	const letters = 26
	last := string(rune('A' + i%letters))
	if i < letters {
		return last
	}
	return letter(i/letters-1) + last
}
