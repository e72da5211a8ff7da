package filestore

import (
	"errors"
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// A person whose file is damaged needs to know which file it is, where the damage is, and what to do. The code that
// decodes values knows only what is wrong, so its callers add the rest with the functions here:
//
//	data/rheo.db is damaged, in stream "orders", partition 0, sequence 17; restore the directory from a backup: wrong checksum

// These errors say what is wrong with stored data. damageError adds where.
var (
	errChecksum  = errors.New("wrong checksum")
	errMalformed = errors.New("malformed")
	errMissing   = errors.New("missing")
	errNewer     = errors.New("the format of a newer release")
)

// damageError returns the error of a call that needs damaged data. The format and args name the place in the database.
func (db *database) damageError(cause error, format string, args ...any) error {
	place := fmt.Sprintf(format, args...)
	if errors.Is(cause, errNewer) || errors.Is(cause, ledger.ErrVersion) {
		return storekit.NewerVersionError(fmt.Errorf("%s, in %s: %w", db.path, place, cause))
	}
	return fmt.Errorf("%w: %s is damaged, in %s; restore the directory from a backup: %w", rheo.ErrRefused, db.path, place, cause)
}

// damageError returns the error of a call that needs a damaged part of the log.
func (p *partition) damageError(db *database, sequence int64, cause error) error {
	if err := p.stream.checkExists(); err != nil {
		return err // its data was removed during the call
	}
	return db.damageError(cause, "stream %q, partition %d, sequence %d", p.stream.name, p.number, sequence)
}

// indexError returns the error of a call that needs a damaged part of the index by ID.
func (p *partition) indexError(db *database, cause error) error {
	if err := p.stream.checkExists(); err != nil {
		return err
	}
	return db.damageError(cause, "the index by ID of stream %q, partition %d", p.stream.name, p.number)
}

// fileError returns the error for a file that is damaged as a whole.
func fileError(path, format string, args ...any) error {
	return fmt.Errorf("%w: %s %w; restore the directory from a backup", rheo.ErrRefused, path, fmt.Errorf(format, args...))
}

// newerFormatError returns the error for a file that this release cannot read.
func newerFormatError(path string, version, known int) error {
	return storekit.NewerVersionError(fmt.Errorf("%s has format %d, and this program reads up to %d: %w", path, version, known, errNewer))
}

// ioError returns the error for a write or another operation on a file that has failed and changed nothing.
func ioError(operation, path string, cause error) error {
	kind := rheo.ErrRefused
	if isDiskFull(cause) {
		kind = rheo.ErrUnavailable // it works again when there is space
	}
	return fmt.Errorf("%w: cannot %s %s: %w", kind, operation, path, cause)
}
