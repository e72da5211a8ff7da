package testservers

import (
	"bytes"
	"net"
	"sync"
	"time"
)

// SetDelay sets the one-way latency, so a round trip takes twice as long.
func (p *Proxy) SetDelay(d time.Duration) { p.delay.Store(int64(d)) }

// delayedWriter writes to a connection in order, after a delay. As on a real network, the delays of successive writes
// overlap instead of adding up.
type delayedWriter struct {
	to      net.Conn
	queue   chan delayedBytes // nil until the first delay
	writing sync.WaitGroup
}

type delayedBytes struct {
	data []byte
	due  time.Time
}

func (w *delayedWriter) write(data []byte, delay time.Duration) error {
	if delay == 0 && w.queue == nil {
		_, err := w.to.Write(data)
		return err
	}
	if w.queue == nil {
		w.queue = make(chan delayedBytes, 256)
		w.writing.Go(w.writeWhenDue)
	}
	w.queue <- delayedBytes{bytes.Clone(data), time.Now().Add(delay)}
	return nil
}

func (w *delayedWriter) writeWhenDue() {
	for next := range w.queue {
		time.Sleep(time.Until(next.due)) //nolint:forbidigo // the delay is its purpose
		_, _ = w.to.Write(next.data)     // the other direction notices a lost connection
	}
}

// flush waits until all queued bytes have been written. Don't write afterwards.
func (w *delayedWriter) flush() {
	if w.queue != nil {
		close(w.queue)
		w.writing.Wait()
	}
}
