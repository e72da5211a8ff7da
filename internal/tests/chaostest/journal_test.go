package chaostest_test

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
)

// The groups that handle the events. Only billing has poison. Search has a customer that fails, and changes its ordering.
const billing, search = "billing", "search"

var groups = []string{billing, search}

// journal is a file in which a process writes what happens, so that it is known after the process was killed.
type journal struct{ file *os.File }

// entry is one line of a journal. All entries have the same size.
type entry struct {
	What      uint8
	Outcome   uint8 // of settling and settled; see codeOf
	Group     uint8 // the index in groups
	Partition uint8
	Sequence  uint32
	Attempt   uint32 // of leased
	From      int64  // of leased: when the lease has begun, in microseconds
	Until     int64  // when the lease ends unless it is renewed, in microseconds; so each delivery of an event has another one
	At        int64  // when the entry was made, in microseconds
}

// What an entry says.
const (
	leased     uint8 = iota // the store has delivered the event
	succeeded               // the handler is about to return nil
	exiting                 // the handler is about to end the process
	settling                // the store is asked to settle the lease
	settled                 // the store has done it
	reordering              // the store is asked to change the ordering of search
	reordered               // the store has done it
	began                   // a handler has begun the step Attempt of the event with the number Sequence
	awaited                 // Wait has returned nil for the event with the number Sequence
	appended                // the store has confirmed the position of the event with the number Attempt
)

var outcomes = []store.Outcome{store.Acknowledge, store.Retry, store.Reject, store.Release}

func codeOf(o store.Outcome) uint8 { return uint8(slices.Index(outcomes, o)) }

func newEntry(what uint8, group string, l *store.Lease) entry {
	return entry{
		What: what, Group: uint8(slices.Index(groups, group)), Partition: uint8(l.Partition), Sequence: uint32(l.Sequence), Until: l.ExpiresAt.UnixMicro(),
		At: time.Now().UnixMicro(),
	}
}

// createJournal creates the journal of a process. Lives counts the processes that have had the same number before.
func createJournal(dir string, process, lives int) (*journal, error) {
	file, err := os.Create(journalFile(dir, process, lives))
	return &journal{file}, err
}

func journalFile(dir string, process, lives int) string {
	return filepath.Join(dir, fmt.Sprintf("%d-%d.journal", process, lives))
}

// write may be called by several goroutines. Entries of one call stay together.
func (j *journal) write(entries ...entry) error {
	if len(entries) == 0 {
		return nil
	}
	data, err := binary.Append(nil, binary.LittleEndian, entries)
	if err == nil {
		_, err = j.file.Write(data)
	}
	return err
}

func readJournal(path string) ([]entry, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	entries := make([]entry, len(data)/binary.Size(entry{}))
	_, err = binary.Decode(data, binary.LittleEndian, entries)
	return entries, err
}

func findJournals(dir string) []string {
	files, _ := filepath.Glob(filepath.Join(dir, "*.journal")) // it fails only if the pattern is wrong
	return files
}

// countWorking returns how many processes have had an event.
func countWorking(dir string) (n int) {
	for _, file := range findJournals(dir) {
		info, err := os.Stat(file)
		n += count(err == nil && info.Size() > 0)
	}
	return n
}

// countHandled returns about how many events both groups have handled. Each has four entries in each group.
func countHandled(dir string) int {
	size := int64(0)
	for _, file := range findJournals(dir) {
		if info, err := os.Stat(file); err == nil {
			size += info.Size()
		}
	}
	return int(size) / binary.Size(entry{}) / 4 / len(groups)
}
