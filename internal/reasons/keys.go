package reasons

import (
	"cmp"
	"slices"
)

// Key counts the waiting events of one key.
type Key struct {
	Key            string
	Failed, Others int64
	Reason         string // the error of the last failed event
}

// Keys identifies failing keys from a group's pending events, which any process can read. The zero value is ready
// to use.
type Keys struct{ all map[string]*Key }

// Add records a waiting event and its number of failed attempts.
func (k *Keys) Add(key string, attempts int, reason string) {
	if key == "" {
		return
	}
	if k.all == nil {
		k.all = make(map[string]*Key)
	}
	one := k.all[key]
	if one == nil {
		one = &Key{Key: key}
		k.all[key] = one
	}
	if attempts == 0 {
		one.Others++
		return
	}
	one.Failed++
	one.Reason = reason
}

// Failing returns the top few keys that have a failure and several waiting events, largest backlog first.
func (k *Keys) Failing() []Key {
	const (
		several = 5
		most    = 5
	)
	var failing []Key
	for _, one := range k.all {
		if one.Failed > 0 && one.Failed+one.Others >= several {
			failing = append(failing, *one)
		}
	}
	slices.SortFunc(failing, func(a, b Key) int {
		return cmp.Or(cmp.Compare(b.Failed+b.Others, a.Failed+a.Others), cmp.Compare(a.Key, b.Key))
	})
	return failing[:min(len(failing), most)]
}
