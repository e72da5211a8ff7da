package filestore_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/filestore"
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
	for _, file := range []string{"claims-0.log", "claims-1.log"} {
		if info, err := os.Stat(filepath.Join(s.Dir(), file)); err != nil || info.Size() > 0 {
			t.Fatalf("%s has %v bytes after Close (%v)", file, info.Size(), err)
		}
	}
	s = openStore(t, s.Dir(), s.clock)
	s.must(s.ack(d[1]))
	s.takes(9, "1/1", "3/1")
}

// If the claims log is damaged somewhere, only the claims after that place are lost.
func TestTornClaimsLog(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.fill(0, 4)
	for i := range 3 {
		s.takes(1, fmt.Sprintf("%d/1", i+1))
	}
	s.Abandon()
	path := filepath.Join(s.Dir(), "claims-0.log")
	intact, err := os.ReadFile(path)
	s.must(err)
	for _, damage := range []func(b []byte, at int) []byte{
		func(b []byte, at int) []byte { return b[:at] },
		func(b []byte, at int) []byte { b[at] ^= 0x55; return b },
	} {
		before := -1
		for at := 0; at < len(intact); at += 9 {
			s.must(os.WriteFile(path, damage(append([]byte(nil), intact...), at), 0o600))
			kept := s.countKeptClaims()
			if kept > 3 || kept < before {
				t.Fatalf("%d claims were kept of a log torn at %d of %d, %d of one torn before", kept, at, len(intact), before)
			}
			before = kept
		}
		if before != 2 {
			t.Fatalf("%d claims were kept of a log torn at its end", before)
		}
	}
	s.must(os.WriteFile(path, intact, 0o600))
	if kept := s.countKeptClaims(); kept != 3 {
		t.Fatalf("%d claims were kept of an intact log", kept)
	}
}

// countKeptClaims opens a copy of the directory, and counts the events that were fetched before.
func (s *testStore) countKeptClaims() int {
	s.Helper()
	dir := filepath.Join(s.TempDir(), "copy")
	s.must(os.CopyFS(dir, os.DirFS(s.Dir())))
	c := openStore(s.T, dir, s.clock)
	defer c.Close()
	c.has(0, 4)
	pending, err := c.Pending(s.Context(), store.PendingRequest{Stream: "s", Group: "g", Limit: 9})
	s.must(err)
	return len(pending)
}

func TestNewerClaimsLog(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.fill(0, 1)
	s.takes(1, "1/1")
	s.Abandon()
	path := filepath.Join(s.Dir(), "claims-0.log")
	b, err := os.ReadFile(path)
	s.must(err)
	const header = 44
	binary.LittleEndian.PutUint32(b[8:], 9)
	binary.LittleEndian.PutUint32(b[header:], crc32.Checksum(b[:header], crc32.MakeTable(crc32.Castagnoli)))
	s.must(os.WriteFile(path, b, 0o600))
	refused(t, s.Dir(), rheo.ErrRefused, path, "format 9", newerVersion)
}

// The log changes between its files without losing a claim, and stays small.
func TestClaimsLogTakesTurns(t *testing.T) {
	t.Parallel()
	const events = 200
	s := newStore(t, 1, rheo.GroupConfig{})
	s.fill(0, events)
	s.LimitClaims(500)
	var all []*rheo.Delivery
	for i := range events {
		all = append(all, s.takes(1, fmt.Sprintf("%d/1", i+1))...)
		if i%50 == 49 {
			s = s.crash()
			s.LimitClaims(500)
			s.must(s.renew(time.Hour, all...)) // it works only if the store knows all claims
		}
	}
	s.must(s.EnsureStream(t.Context(), "t", rheo.StreamConfig{})) // its commit comes after the last checkpoint
	for _, file := range []string{"claims-0.log", "claims-1.log"} {
		info, err := os.Stat(filepath.Join(s.Dir(), file))
		s.must(err)
		if info.Size() > 10_000 {
			t.Fatalf("%s has %d bytes", file, info.Size())
		}
	}
}

// shortFile writes only half of the bytes if the disk is full.
type shortFile struct {
	filestore.ClaimsFile
	full *bool
}

func (f shortFile) WriteAt(b []byte, offset int64) (int, error) {
	if !*f.full {
		return f.ClaimsFile.WriteAt(b, offset)
	}
	n, err := f.ClaimsFile.WriteAt(b[:len(b)/2], offset)
	return n, errors.Join(err, syscall.ENOSPC)
}

// If the claims log cannot be written, a fetch delivers nothing and does not count. When there is space again, fetches find
// everything as before.
func TestClaimsLogWithoutSpace(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.fill(0, 3)
	full := false
	s.OnClaims(func(f filestore.ClaimsFile) filestore.ClaimsFile { return shortFile{f, &full} })
	s.takes(1, "1/1")
	full = true
	for range 10 {
		_, err := s.tryFetch(9)
		s.fails(err, rheo.ErrUnavailable)
		s.fails(err, syscall.ENOSPC)
	}
	full = false
	s.takes(1, "2/1")
	s.takes(1, "3/1")
	s = s.crash()
	s.takes(9, "1/1", "2/1", "3/1") // none is a suspect
}
