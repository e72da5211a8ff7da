package filestore_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/filestore"
	"go.etcd.io/bbolt"
)

func createBolt(t *testing.T, path string) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestDamagedDatabase damages a database in many ways and reads everything in it, in processes of their own. Each time there must
// be an error that names the file, or everything must be there as before.
func TestDamagedDatabase(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const processes = 4
	each := 50
	if !tier.IsLong() {
		each = 15
	}
	s := newStore(t, manyPartitions, rheo.GroupConfig{})
	s.populate()
	s.must(s.Close())
	cutToSize(t, s.Dir())
	want, err := digestStore(t.Context(), s.Dir())
	s.must(err)
	seed := int64(tier.Seed(t))
	for p := range processes {
		t.Run(fmt.Sprint(p), func(t *testing.T) {
			t.Parallel()
			lines := runChild(t, "damage", "BASE="+s.Dir(), "SCRATCH="+t.TempDir(), "COUNT="+fmt.Sprint(each),
				"SEED="+fmt.Sprint(seed+int64(p)), "WANT="+want)
			same := 0
			for _, line := range lines {
				switch {
				case strings.HasSuffix(line, ": same"):
					same++
				case !strings.Contains(line, "rheo.db"):
					t.Errorf("seed %d: %s", seed+int64(p), line)
				}
			}
			if len(lines) != each {
				t.Errorf("seed %d: %d of %d were tried", seed+int64(p), len(lines), each)
			}
			t.Logf("%d of %d made no difference", same, each)
		})
	}
}

// runChild runs a child to its end and returns the lines that it has printed.
func runChild(t *testing.T, name string, settings ...string) []string {
	t.Helper()
	const limit = 15 * time.Minute // only for a child that hangs; the race detector on a busy machine needs minutes
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Env = childEnvironment(name, settings...)
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	if err := cmd.Run(); err != nil {
		text := errOut.String()
		t.Errorf("%v: %s\nafter\n%s", err, text[:min(len(text), 4000)], out.String())
	}
	var lines []string
	for scanner := bufio.NewScanner(&out); scanner.Scan(); {
		lines = append(lines, scanner.Text())
	}
	return lines
}

func init() { children["cut"] = cutWhileOpen }

// cutWhileOpen cuts a database that a store uses, and prints the errors of later calls.
func cutWhileOpen() error {
	ctx := context.Background()
	s := filestore.New(childSetting("DIR"), nil)
	if err := s.Open(ctx); err != nil {
		return err
	}
	if err := os.Truncate(filepath.Join(s.Dir(), "rheo.db"), 2*4096); err != nil {
		return err
	}
	_, err := s.Read(ctx, store.ReadRequest{Stream: "s", Limit: 1000})
	fmt.Println(errors.Is(err, rheo.ErrRefused), err)
	_, _, err = appendEvents(ctx, s, rheo.Event{ID: "new"})
	fmt.Println(errors.Is(err, rheo.ErrRefused), err)
	_, _, err = s.Fetch(ctx, newFetch(1))
	fmt.Println(errors.Is(err, rheo.ErrRefused), err)
	return s.Close()
}

func TestDatabaseCutWhileOpen(t *testing.T) {
	t.Parallel()
	s := newStore(t, 2, rheo.GroupConfig{})
	s.populate()
	s.must(s.Close())
	lines := runChild(t, "cut", "DIR="+s.Dir())
	if len(lines) != 3 {
		t.Fatalf("it printed %q", lines)
	}
	for _, line := range lines {
		if !strings.HasPrefix(line, "true ") || !strings.Contains(line, "rheo.db") {
			t.Errorf("it printed %q", line)
		}
	}
	refused(t, s.Dir(), rheo.ErrRefused, "rheo.db was truncated")
}

// populate adds events, groups, dead letters and open events to the first two partitions, removes the first events and erases some.
func (s *testStore) populate() {
	s.Helper()
	for i := range 30 {
		events := make([]rheo.Event, 100)
		for j := range events {
			n := i*100 + j
			events[j] = rheo.Event{
				ID: fmt.Sprintf("%x", sha256.Sum256([]byte{byte(n), byte(n >> 8)})), Partition: n % 2, Key: fmt.Sprint("k", n),
				Type: "t", Metadata: map[string]string{"n": fmt.Sprint(n)}, Payload: fmt.Appendf(nil, `{"n":%d}`, n),
			}
		}
		_, _, err := appendEvents(s.Context(), s, events...)
		s.must(err)
	}
	info, err := s.stream.Info(s.Context())
	s.must(err)
	for g := range 20 {
		s.createGroup(fmt.Sprintf("g%d", g), info.Config.Partitions, rheo.GroupConfig{})
	}
	reject := store.Settlement{Outcome: store.Reject, Reason: strings.Repeat("no ", 20)}
	for range 20 {
		d := s.fetch(40)
		s.must(settle(s.Context(), s, "g", reject, d[:10]...))
		s.must(s.ack(d[15:]...))
	}
	_, err = s.Trim(s.Context(), store.TrimRequest{Stream: "s", Through: []int64{150, 301}, Limit: 1000})
	s.must(err)
	_, err = s.Erase(s.Context(), store.EraseRequest{Stream: "s", Ranges: map[int][]store.Range{0: {{From: 500, To: 540}}}})
	s.must(err)
}

// cutToSize removes the space that bbolt has reserved at the end of the database.
func cutToSize(t *testing.T, dir string) {
	t.Helper()
	path := filepath.Join(dir, "rheo.db")
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	var size int64
	_ = db.View(func(tx *bbolt.Tx) error {
		size = tx.Size()
		return nil
	})
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(path, size); err != nil {
		t.Fatal(err)
	}
}

func init() { children["damage"] = damageCopies }

// damageCopies damages copies of a database, and prints what happens when everything in them is read.
func damageCopies() error {
	intact, err := os.ReadFile(filepath.Join(childSetting("BASE"), "rheo.db"))
	if err != nil {
		return err
	}
	random := rand.New(rand.NewPCG(uint64(childNumber("SEED")), 0))
	for i := range childNumber("COUNT") {
		dir := filepath.Join(childSetting("SCRATCH"), fmt.Sprint(i))
		if err := os.CopyFS(dir, os.DirFS(childSetting("BASE"))); err != nil {
			return err
		}
		description, damaged := damageBytes(random, bytes.Clone(intact))
		if err := os.WriteFile(filepath.Join(dir, "rheo.db"), damaged, 0o600); err != nil {
			return err
		}
		result := "same"
		if got, err := digestStore(context.Background(), dir); err != nil {
			result = err.Error()
		} else if got != childSetting("WANT") {
			result = "SILENTLY DIFFERENT"
		}
		fmt.Printf("%s: %s\n", description, result)
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
	}
	return nil
}

// damageBytes cuts the file or damages a page. Often that is near the beginning of the page, where bbolt keeps its own data.
func damageBytes(random *rand.Rand, b []byte) (description string, damaged []byte) {
	const page = 4096
	at := random.IntN(len(b)/page) * page
	offset := at + random.IntN(page)
	if random.IntN(2) == 0 {
		offset = at + random.IntN(128)
	}
	n := min(len(b)-offset, 1+random.IntN(8))
	fill := func(at, n int) {
		for i := range b[at : at+n] {
			b[at+i] = byte(random.Uint32())
		}
	}
	switch random.IntN(8) {
	case 0:
		return fmt.Sprintf("cut at %d", offset), b[:offset]
	case 1:
		clear(b[at : at+page])
		return fmt.Sprintf("page at %d cleared", at), b
	case 2:
		fill(at, page)
		return fmt.Sprintf("page at %d overwritten", at), b
	case 3:
		from := random.IntN(len(b)/page) * page
		copy(b[at:at+page], b[from:from+page])
		return fmt.Sprintf("page at %d overwritten by that at %d", at, from), b
	case 4:
		b[offset] ^= 1 << random.IntN(8)
		return fmt.Sprintf("bit at %d flipped", offset), b
	default:
		fill(offset, n)
		return fmt.Sprintf("%d bytes at %d overwritten", n, offset), b
	}
}

// digestStore reads everything in a store.
func digestStore(ctx context.Context, dir string) (string, error) {
	s := filestore.New(dir, nil)
	defer s.Close()
	h := sha256.New()
	stream := rheo.New(s, nil).Stream("s")
	if err := digestEvents(ctx, s, stream, h); err != nil {
		return "", err
	}
	groups, err := stream.Groups(ctx)
	if err != nil {
		return "", err
	}
	for _, g := range groups {
		g.Idle = 0 // it depends on the time
		fmt.Fprintf(h, "%+v\n", g)
		for d, err := range stream.Group(g.Name).DeadLetters(ctx, rheo.Filter{}) {
			if err != nil {
				return "", err
			}
			fmt.Fprintf(h, "%+v\n", d)
		}
	}
	return fmt.Sprintf("%x", h.Sum(nil)), nil
}

// digestEvents reads every event, and looks for every third one by its ID.
func digestEvents(ctx context.Context, s rheo.Store, stream *rheo.Stream, h hash.Hash) error {
	streams, err := s.Streams(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(h, "%+v\n", streams)
	n := 0
	for e, err := range stream.Query(ctx, rheo.Filter{}, nil) {
		if err != nil {
			return err
		}
		fmt.Fprintf(h, "%+v\n", e)
		n++
		if n%3 != 0 {
			continue
		}
		samePartition := []rheo.Condition{{Field: "partition", Op: "=", Value: e.Partition}}
		found, err := rheo.Collect(stream.Query(ctx, rheo.Filter{IDs: []string{e.ID}, Where: samePartition}, nil))
		if err != nil {
			return err
		}
		fmt.Fprintf(h, "%d\n", len(found))
	}
	return nil
}
