package dashboard

import (
	"slices"
	"sync"
	"time"
)

// consumerLetters labels a group's consumers A, B, C and so on, because process names don't fit into the partition
// diagrams. The labels stay the same from one page update to the next.
type consumerLetters struct {
	mu      sync.Mutex
	byGroup map[groupID][]seenConsumer // index 0 is A
}

type seenConsumer struct {
	name string
	last time.Time
}

// letterOf returns a consumer's letter. The letter can be reused once its consumer hasn't been seen for ten minutes.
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
