package filestore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/rheo-go/rheo"
)

const leaseLogFile = "leases.log"

// maxLeaseLog is the size from which a change goes to the database instead, so that the log begins again.
const maxLeaseLog = 1 << 20

// leaseLog spares fetches and renewals the wait for the disk.
//
// A lease must survive the end of the process: otherwise nobody would notice an event that ends each process that gets it. But it need not
// survive a power loss, which only delivers the event once more. So a batch that has nothing but such changes appends its ledgers to this
// file, which is never synced. The next commit of the database takes them along, and the log begins again at the start of the file.
//
// For example, a settle makes commit 7, and two fetches write two records. If the process ends now, the next one reads commit 7 and
// applies both. If commit 8 comes first, both are worthless: the checksum of a record covers the ID of the store and the number of the commit
// that it follows, so they no longer pass the check.
//
// A record has its length in 4 bytes, pairs of a key and a value as the bucket of ledgers has them, and the checksum.
// Only the committer uses the log.
type leaseLog struct {
	file       logFile
	store      storeID
	lastCommit int   // which the records follow
	size       int64 // of those records
}

// logFile has the methods of *os.File that the log needs.
type logFile interface {
	WriteAt(b []byte, offset int64) (int, error)
	Truncate(size int64) error
	Sync() error
	Close() error
}

const lengthSize = 4

// openLeaseLog begins an empty log. The database must have all ledgers of the old one.
func openLeaseLog(dir string, store storeID) (*leaseLog, error) {
	path := filepath.Join(dir, leaseLogFile)
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, ioError("open", path, err)
	}
	return &leaseLog{file: file, store: store}, nil
}

// tryAppend writes ledgers that follow a commit. It returns false if the log is full, or if the write fails. Then the database must take them.
func (l *leaseLog) tryAppend(lastCommit int, ledgers map[*progress]*ledgerState) bool {
	if lastCommit != l.lastCommit {
		l.lastCommit = lastCommit
		l.size = 0
	}
	if l.size >= maxLeaseLog {
		return false
	}
	var body []byte
	for pr, state := range ledgers {
		body = append(body, pr.key...)
		body = appendString(body, string(encodeLedger(pr.key, state)))
	}
	body = appendChecksum(l.store[:], sequenceKey(int64(lastCommit)), body)
	record := binary.LittleEndian.AppendUint32(nil, uint32(len(body)))
	record = append(record, body...)
	if _, err := l.file.WriteAt(record, l.size); err != nil {
		return false
	}
	l.size += int64(len(record))
	return true
}

// applyLeaseLog replaces ledgers by those of the log. It stops at the first record that follows another commit, or that a power loss has damaged.
func (r *recovery) applyLeaseLog() error {
	path := filepath.Join(r.path, leaseLogFile)
	rest, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: cannot open the store: %w", rheo.ErrUnavailable, err)
	}
	for {
		body, after, ok := r.nextLeaseRecord(rest)
		if !ok {
			return nil
		}
		if err := r.applyLeaseRecord(body); err != nil {
			return fileError(path, "is damaged; delete it, and some events may be delivered once more: %w", err)
		}
		rest = after
	}
}

// nextLeaseRecord returns the first record of b and the bytes after it. It returns false unless the record follows the last commit.
func (r *recovery) nextLeaseRecord(b []byte) (body, rest []byte, ok bool) {
	if len(b) < lengthSize {
		return nil, nil, false
	}
	f := fields{b: b[lengthSize:]}
	checksummed := f.readBytes(uint64(binary.LittleEndian.Uint32(b)))
	body, err := verifyChecksum(r.id[:], sequenceKey(int64(r.lastTx)), checksummed)
	return body, f.b, err == nil
}

func (r *recovery) applyLeaseRecord(body []byte) error {
	f := fields{b: body}
	for len(f.b) > 0 {
		key := f.readBytes(ledgerKeySize)
		state, err := decodeLedger(key, f.readBytes(f.readUint()))
		if err != nil {
			return err
		}
		g := r.groupsByNumber[binary.BigEndian.Uint32(key)]
		partition := int(binary.BigEndian.Uint32(key[4:]))
		if g == nil || partition >= len(g.progress) {
			return errMalformed
		}
		g.progress[partition].current.Store(state)
		r.uncommitted[g.progress[partition]] = true
	}
	return nil
}
