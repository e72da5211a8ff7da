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

// maxLeaseLog limits the log's size. Once the log is this large, the next change goes to the database, which restarts
// the log.
const maxLeaseLog = 1 << 20

// leaseLog lets fetches and renewals return without waiting for the disk.
//
// A lease has to survive a process crash, or we could never detect a poison message that kills every process that
// handles it. It need not survive a power loss, which merely causes a redelivery. A batch that only changes leases
// therefore appends its ledgers to this file, without syncing. The next database commit includes those ledgers, after
// which the log restarts at the beginning of the file.
//
// For example, suppose that a settlement makes commit 7, and two fetches then append a record each. If the process dies
// now, its successor loads commit 7 and applies both records. After commit 8, however, it ignores them, because a
// record's checksum covers the store's ID and the number of the commit that the record follows.
//
// A record consists of a 4-byte length, key-value pairs encoded as in ledgersBucket, and the checksum. Only the
// committer uses the log.
type leaseLog struct {
	file       logFile
	store      storeID
	lastCommit int // the database commit that the current records follow
	size       int64
}

// logFile is an *os.File, except in tests.
type logFile interface {
	WriteAt(b []byte, offset int64) (int, error)
	Truncate(size int64) error
	Sync() error
	Close() error
}

const lengthSize = 4

// openLeaseLog starts an empty log. It discards the old log, so commit that log's ledgers to the database first.
func openLeaseLog(dir string, store storeID) (*leaseLog, error) {
	path := filepath.Join(dir, leaseLogFile)
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, ioError("open", path, err)
	}
	return &leaseLog{file: file, store: store}, nil
}

// tryAppend appends a record with ledgers that have changed since the database's commit lastCommit. If the log is full
// or the write fails, it returns false, and the caller must commit the ledgers to the database instead.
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

// applyLeaseLog replaces the loaded ledgers with their newer versions from the lease log. It stops at the first record
// that belongs to another commit or was damaged by a power loss.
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
