package filestore

import (
	"errors"
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/ledger"
)

// Someone with a damaged file needs to know which file it is, where the damage is and what to do. The decoding
// functions only know what is wrong, so their callers add the rest with the functions in this file:
//
//	data/rheo.db is damaged, in stream "orders", partition 0, sequence 17; restore the directory from a backup: ...

// These errors say what is wrong with stored data, and damageError adds the location.
var (
	errChecksum  = errors.New("wrong checksum")
	errMalformed = errors.New("malformed")
	errMissing   = errors.New("missing")
	errNewer     = errors.New("the format of a newer release")
)

// damageError returns the error for data that is damaged, or that a newer release has written. format and args describe
// the data's location in the database.
func (db *database) damageError(cause error, format string, args ...any) error {
	location := fmt.Sprintf(format, args...)
	if errors.Is(cause, errNewer) || errors.Is(cause, ledger.ErrVersion) {
		return storeparts.NewerVersionError(fmt.Errorf("%s, in %s: %w", db.path, location, cause))
	}
	return fmt.Errorf("%w: %s is damaged, in %s; restore the directory from a backup: %w", rheo.ErrRefused, db.path, location, cause)
}

func (p *partition) damageError(db *database, sequence int64, cause error) error {
	if err := p.stream.checkExists(); err != nil {
		return err // not damage: the stream was deleted during the call
	}
	return db.damageError(cause, "stream %q, partition %d, sequence %d", p.stream.name, p.number, sequence)
}

func (p *partition) indexError(db *database, cause error) error {
	if err := p.stream.checkExists(); err != nil {
		return err
	}
	return db.damageError(cause, "the index by ID of stream %q, partition %d", p.stream.name, p.number)
}

// fileError returns the error for a file that is missing or unusable as a whole.
func fileError(path, format string, args ...any) error {
	return fmt.Errorf("%w: %s %w; restore the directory from a backup", rheo.ErrRefused, path, fmt.Errorf(format, args...))
}

func newerFormatError(path string, version, known int) error {
	return storeparts.NewerVersionError(fmt.Errorf("%s has format %d, and this program reads up to %d: %w", path, version, known, errNewer))
}

// ioError returns the error for a file operation that failed without changing anything.
func ioError(operation, path string, cause error) error {
	kind := rheo.ErrRefused
	if isDiskFull(cause) {
		kind = rheo.ErrUnavailable // a retry will succeed once there is space
	}
	return fmt.Errorf("%w: cannot %s %s: %w", kind, operation, path, cause)
}
