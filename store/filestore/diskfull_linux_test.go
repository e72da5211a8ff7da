package filestore_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storetest"
	"golang.org/x/sys/unix"
)

// mountSmallDisk mounts a disk with that many bytes. It skips the test if that is not allowed.
func mountSmallDisk(t *testing.T, size int) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", size)); err != nil {
		t.Skipf("mounting a small disk needs root: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Errorf("unmount: %v", err)
		}
	})
	return dir
}

// While a disk is full, writes fail and change nothing. When it has space again, everything continues.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	dir := mountSmallDisk(t, 4<<20)
	s := openStore(t, dir, storetest.NewClock())
	s.must(s.EnsureStream(t.Context(), "s", rheo.StreamConfig{}))
	s.createGroup("g", 1, rheo.GroupConfig{})
	s.fill(0, 50)
	filler := dir + "/filler"
	for round := range 5 {
		fillDisk(t, filler)
		last := s.appendUntilFull()
		d := s.fetchIfPossible()
		s.must(os.Remove(filler))
		s.has(0, last)
		s.must(s.ack(d...))
		s.fill(0, 10)
		s.has(0, last+10)
		if round%2 == 0 {
			s = s.crash()
			s.has(0, last+10)
		}
		s.must(s.ack(s.fetch(1000)...))
	}
	s.must(s.Close())
}

// fillDisk writes a file until the disk is full.
func fillDisk(t *testing.T, path string) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for err == nil {
		_, err = f.Write(make([]byte, 4096))
	}
	if !errors.Is(err, unix.ENOSPC) {
		t.Fatal(err)
	}
}

// appendUntilFull appends until 20 appends have failed, and returns the sequence of the last event.
func (s *testStore) appendUntilFull() int64 {
	s.Helper()
	for failures := 0; failures < 20; {
		last := s.last(0)
		var events []rheo.Event
		for i := range int64(100) {
			events = append(events, rheo.Event{ID: fmt.Sprintf("0-%d", last+i+1), Payload: fmt.Appendf(nil, "%q", strings.Repeat("x", 100))})
		}
		if _, _, err := appendEvents(s.Context(), s, events...); err != nil {
			s.fails(err, rheo.ErrUnavailable)
			s.fails(err, unix.ENOSPC)
			s.has(0, last)
			failures++
		}
	}
	return s.last(0)
}

// fetchIfPossible fetches on a full disk. That works if the last page of the lease log has room.
func (s *testStore) fetchIfPossible() []*rheo.Delivery {
	s.Helper()
	deliveries, err := s.tryFetch(5)
	if err != nil {
		s.fails(err, rheo.ErrUnavailable)
		s.fails(err, unix.ENOSPC)
	}
	return deliveries
}
