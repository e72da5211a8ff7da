package filestore_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/filestore"
	"go.etcd.io/bbolt"
)

// After the end of the process, its leases end at once. They cost no attempt, but their events are suspects after the second time.
func TestLeasesAfterCrash(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{MaxAttempts: 1})
	s.fill(0, 5)
	d := s.takes(2, "1/1", "2/1")
	s.takes(1, "3/1")
	s = s.crash()
	s.must(s.ack(d[0])) // nobody has taken it since
	d = s.takes(9, "2/1", "3/1", "4/1", "5/1")
	s.must(s.ack(d[3]))
	s = s.crash()
	s.takes(9, "4/1")
	s.takesAlone("2/1")
	s = s.crash()
	s.takesAlone("2/1")
	s = s.crash()
	d = s.takesAlone("3/1")
	s.frontier(2, 1) // event 2 has ended its process each time
	s.must(s.ack(d...))
	s.must(s.ack(s.takesAlone("4/1")...))
	s.frontier(5, 1)
}

// If everything was settled before the store was closed, the next process has no reason to suspect an event.
func TestSettledBeforeClose(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{MaxAttempts: 100})
	s.fill(0, 2)
	for i := range 12 {
		d := s.takes(9, "1/1", fmt.Sprintf("2/%d", i+1))
		s.must(settle(t.Context(), s, "g", store.Settlement{Outcome: store.Release}, d[0]))
		s.must(settle(t.Context(), s, "g", store.Settlement{Outcome: store.Retry}, d[1]))
		s.must(s.Close())
		s = openStore(t, s.Dir(), s.clock)
	}
	s.frontier(0, 0)
}

func TestLeasesAfterClose(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.fill(0, 3)
	d := s.takes(2, "1/1", "2/1")
	s.must(s.Close())
	if size := s.leaseLogSize(); size > 0 {
		t.Fatalf("the lease log has %d bytes after Close", size)
	}
	s = openStore(t, s.Dir(), s.clock)
	s.must(s.ack(d[1]))
	s.takes(9, "1/1", "3/1")
}

// If the lease log is damaged somewhere, only the leases after that place are lost.
func TestTornLeaseLog(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.fill(0, 4)
	for i := range 3 {
		s.takes(1, fmt.Sprintf("%d/1", i+1))
	}
	s.Abandon()
	path := filepath.Join(s.Dir(), "leases.log")
	intact, err := os.ReadFile(path)
	s.must(err)
	for _, damage := range []func(b []byte, at int) []byte{
		func(b []byte, at int) []byte { return b[:at] },
		func(b []byte, at int) []byte { b[at] ^= 0x55; return b },
	} {
		before := -1
		for at := 0; at < len(intact); at += 9 {
			s.must(os.WriteFile(path, damage(append([]byte(nil), intact...), at), 0o600))
			kept := s.countKeptLeases(s.Dir())
			if kept > 3 || kept < before {
				t.Fatalf("%d leases were kept of a log torn at %d of %d, %d of one torn before", kept, at, len(intact), before)
			}
			before = kept
		}
		if before != 2 {
			t.Fatalf("%d leases were kept of a log torn at its end", before)
		}
	}
	s.must(os.WriteFile(path, intact, 0o600))
	if kept := s.countKeptLeases(s.Dir()); kept != 3 {
		t.Fatalf("%d leases were kept of an intact log", kept)
	}
}

// countKeptLeases opens a copy of the directory, and counts the events that were fetched before.
func (s *testStore) countKeptLeases(original string) int {
	s.Helper()
	dir := filepath.Join(s.TempDir(), "copy")
	s.must(os.CopyFS(dir, os.DirFS(original)))
	c := openStore(s.T, dir, s.clock)
	defer c.Close()
	c.has(0, 4)
	pending, err := c.Pending(s.Context(), store.PendingRequest{Stream: "s", Group: "g", Limit: 9})
	s.must(err)
	return len(pending)
}

func (s *testStore) leaseLogSize() int64 {
	s.Helper()
	info, err := os.Stat(filepath.Join(s.Dir(), "leases.log"))
	s.must(err)
	return info.Size()
}

// A commit begins the log again, so it must take along the leases of all groups. What is left of the old records no longer counts.
func TestCommitEndsLeaseLog(t *testing.T) {
	t.Parallel()
	s := newStore(t, 2, rheo.GroupConfig{})
	s.fill(0, 3)
	first := s.takes(1, "1/1")
	second := s.takes(1, "2/1")
	s.must(s.ack(second...))
	s = s.crash()
	s.must(s.ack(first...))
	third := s.takes(9, "3/1")
	s.must(s.EnsureStream(t.Context(), "t", rheo.StreamConfig{}))
	s = s.crash()
	s.must(s.ack(third...))
}

// Fetches and renewals need no commit until the log is full. It stays small, and loses no lease.
func TestFullLeaseLog(t *testing.T) {
	t.Parallel()
	const events = 600
	s := newStore(t, 1, rheo.GroupConfig{})
	s.fill(0, events)
	commits := 0
	s.OnCommit(func(tx *bbolt.Tx) error {
		commits++
		return tx.Commit()
	})
	var all []*rheo.Delivery
	for i := range events {
		all = append(all, s.takes(1, fmt.Sprintf("%d/1", i+1))...)
		s.must(s.renew(time.Hour, all[i]))
	}
	if commits == 0 || commits > events/10 {
		t.Errorf("%d fetches and renewals have made %d commits, want a few", events, commits)
	}
	if size := s.leaseLogSize(); size > filestore.MaxLeaseLog*11/10 {
		t.Errorf("the lease log has %d bytes", size)
	}
	s = s.crash()
	s.must(s.ack(all...)) // it works only if the store knows all leases
}

// shortFile writes only half of the bytes if the disk is full.
type shortFile struct {
	filestore.LogFile
	full *bool
}

func (f shortFile) WriteAt(b []byte, offset int64) (int, error) {
	if !*f.full {
		return f.LogFile.WriteAt(b, offset)
	}
	n, err := f.LogFile.WriteAt(b[:len(b)/2], offset)
	return n, errors.Join(err, syscall.ENOSPC)
}

// If the lease log cannot be written, the database takes the leases. If that fails, too, a fetch delivers nothing and does not count.
func TestLeaseLogWithoutSpace(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.fill(0, 3)
	full := false
	s.OnLeaseLog(func(f filestore.LogFile) filestore.LogFile { return shortFile{f, &full} })
	d := s.takes(1, "1/1")
	full = true
	d = append(d, s.takes(1, "2/1")...)
	s.failCommits(syscall.ENOSPC)
	for range 10 {
		_, err := s.tryFetch(9)
		s.fails(err, rheo.ErrUnavailable)
		s.fails(err, syscall.ENOSPC)
	}
	full = false
	d = append(d, s.takes(1, "3/1")...)
	s = s.crash()
	s.must(s.renew(time.Minute, d...))
	s = s.crash()
	s.takes(9, "1/1", "2/1", "3/1") // none is a suspect
}
