package storeparts

import (
	"sync"
	"testing"
)

// receive reports whether there is a hint, and takes it.
func receive(hints <-chan struct{}) bool {
	select {
	case <-hints:
		return true
	default:
		return false
	}
}

func TestHub(t *testing.T) {
	t.Parallel()
	var h Hub
	h.Wake() // nobody watches
	first, stopFirst := h.Watch()
	second, stopSecond := h.Watch()
	if receive(first) || receive(second) {
		t.Error("a hint came from before Watch")
	}
	h.Wake()
	h.Wake()
	if !receive(first) || receive(first) {
		t.Error("two calls of Wake must result in one hint if nobody reads it")
	}
	stopFirst()
	h.Wake()
	if receive(first) {
		t.Error("a hint came after stop")
	}
	if !receive(second) {
		t.Error("no hint came for the second watcher")
	}
	stopFirst() // stop can be called twice
	stopSecond()
	if len(h.watchers) != 0 {
		t.Errorf("%d watchers are left", len(h.watchers))
	}
}

func TestHubs(t *testing.T) {
	t.Parallel()
	var h Hubs
	orders, stopOrders := h.Stream("orders").Watch()
	defer stopOrders()
	payments, stopPayments := h.Stream("payments").Watch()
	defer stopPayments()
	h.Stream("orders").Wake()
	if !receive(orders) || receive(payments) {
		t.Error("a hint must come only for the watchers of its stream")
	}
	h.WakeAll()
	if !receive(orders) || !receive(payments) {
		t.Error("WakeAll must send a hint to all watchers")
	}
}

// A watcher looks for work, and waits for a hint if it has seen all. It must not miss any.
func TestHubLosesNoHint(t *testing.T) {
	t.Parallel()
	const writers, each = 4, 500
	var h Hub
	var mu sync.Mutex
	written := 0
	hints, stop := h.Watch()
	defer stop()
	var all sync.WaitGroup
	for range writers {
		all.Go(func() {
			for range each {
				mu.Lock()
				written++
				mu.Unlock()
				h.Wake()
			}
		})
	}
	for seen := 0; seen < writers*each; {
		<-hints
		mu.Lock()
		seen = written
		mu.Unlock()
	}
	all.Wait()
}

func TestHubConcurrently(t *testing.T) {
	t.Parallel()
	var h Hub
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 200 {
				hints, stop := h.Watch()
				h.Wake()
				if !receive(hints) {
					t.Error("no hint came")
				}
				stop()
			}
		})
	}
	all.Wait()
	if len(h.watchers) != 0 {
		t.Errorf("%d watchers are left", len(h.watchers))
	}
}
