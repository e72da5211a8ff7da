package storeparts

import "github.com/rheo-go/rheo/store/waiting"

// describeTurns converts [store.FetchRequest].Turns for package waiting. It returns nil if this fetch does not serve
// keys round-robin.
func (f *Fetch) describeTurns() *waiting.Turns {
	if !f.takesTurns() {
		return nil
	}
	asked := f.request.Turns
	turns := &waiting.Turns{New: asked.New, PerKey: asked.PerKey, Closed: make(map[int64]int64, len(asked.Closed))}
	for key, until := range asked.Closed {
		turns.Closed[int64(HashKey(key))] = until
	}
	return turns
}

func (f *Fetch) takesTurns() bool {
	return f.request.Turns != nil && !f.request.Alone && !f.group.Ordered
}

// countLeasable returns how many more events the fetch may lease. If Turns.PerKey is 0, the fetch may only park events
// in waiting rows.
func (f *Fetch) countLeasable() int {
	if f.request.Turns != nil && f.request.Turns.PerKey == 0 {
		return 0
	}
	return f.missing
}
