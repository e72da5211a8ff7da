package sqlitestore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/sqliteerr"
)

// These errors have the same fields and methods as those of the drivers.
type (
	moderncError struct{ code int }   // a method that returns the extended code
	ncrucesError struct{ code uint8 } // methods that return types of their own
	mattnError   struct{ Code, ExtendedCode int }
	textError    struct{ Code string }
)

type ncrucesCode uint8

func (e *moderncError) Error() string     { return "x" }
func (e *moderncError) Code() int         { return e.code }
func (e *ncrucesError) Error() string     { return "x" }
func (e *ncrucesError) Code() ncrucesCode { return ncrucesCode(e.code) }
func (e mattnError) Error() string        { return "x" }
func (e textError) Error() string         { return "x" }

func TestResultCode(t *testing.T) {
	t.Parallel()
	const busySnapshot = codeBusy | 2<<8
	tests := []struct {
		err    error
		code   int
		known  bool
		locked bool
	}{
		{err: &moderncError{codeBusy}, code: codeBusy, known: true, locked: true},
		{err: &moderncError{busySnapshot}, code: busySnapshot, known: true},
		{err: fmt.Errorf("w: %w", &moderncError{codeIOErr | 3<<8}), code: codeIOErr | 3<<8, known: true},
		{err: &ncrucesError{codeLocked}, code: codeLocked, known: true, locked: true},
		{err: fmt.Errorf("w: %w", mattnError{Code: codeFull}), code: codeFull, known: true},
		{err: mattnError{Code: codeBusy, ExtendedCode: busySnapshot}, code: busySnapshot, known: true},
		{err: fmt.Errorf("w: %w", mattnError{Code: codeBusy, ExtendedCode: codeBusy}), code: codeBusy, known: true, locked: true},
		{err: textError{"5"}},
		{err: context.Canceled},
		{err: nil},
	}
	for _, tt := range tests {
		code, known := sqliteerr.Code(tt.err)
		if code != tt.code || known != tt.known || sqliteerr.IsLocked(tt.err) != tt.locked {
			t.Errorf("%#v: code %d, %t, locked %t", tt.err, code, known, sqliteerr.IsLocked(tt.err))
		}
	}
}

func TestExplain(t *testing.T) {
	t.Parallel()
	tests := []struct {
		err                   error
		ofStatement, ofCommit error
	}{
		{&moderncError{codeIOErr}, rheo.ErrUnavailable, rheo.ErrAmbiguous},
		{&moderncError{codeFull}, rheo.ErrUnavailable, rheo.ErrUnavailable},
		{&moderncError{99}, rheo.ErrUnavailable, rheo.ErrAmbiguous},
		{&moderncError{codeCorrupt}, rheo.ErrRefused, rheo.ErrAmbiguous},
		{&moderncError{codeNotADB}, rheo.ErrRefused, rheo.ErrRefused},
		{&moderncError{codeReadOnly}, rheo.ErrRefused, rheo.ErrRefused},
		{&moderncError{codeError}, rheo.ErrRefused, rheo.ErrRefused},
		{&moderncError{codePerm}, rheo.ErrRefused, rheo.ErrRefused},
		{&moderncError{codeCantOpen}, rheo.ErrUnavailable, rheo.ErrAmbiguous},
		{errors.New("an error without a code"), rheo.ErrUnavailable, rheo.ErrAmbiguous},
		{context.Canceled, rheo.ErrInvalid, rheo.ErrAmbiguous},
		{sql.ErrTxDone, rheo.ErrInvalid, rheo.ErrAmbiguous},
	}
	kinds := []error{rheo.ErrAmbiguous, rheo.ErrUnavailable, rheo.ErrRefused, rheo.ErrInvalid}
	for _, tt := range tests {
		for _, of := range []struct{ got, want error }{
			{explainError(t.Context(), tt.err), tt.ofStatement}, {explainCommit(tt.err), tt.ofCommit},
		} {
			for _, kind := range kinds {
				if errors.Is(of.got, kind) != errors.Is(of.want, kind) {
					t.Errorf("%v: got %v, want only %v", tt.err, of.got, of.want)
				}
			}
			if !errors.Is(of.got, tt.err) {
				t.Errorf("%v does not wrap the error of the driver", of.got)
			}
		}
	}
}

// TestExplainEndedContext checks that the error of a context that ended has no other kind, also if the driver has returned another error.
func TestExplainEndedContext(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	unused := &session{}
	unused.unused.Store(true)
	for _, code := range []int{codeInterrupt, codeBusy, codeCantOpen, codeIOErr, codeError} {
		for _, s := range []*session{unused, {}} {
			if err := s.explainStatement(ctx, &moderncError{code}); !errors.Is(err, context.Canceled) ||
				errors.Is(err, rheo.ErrUnavailable) || errors.Is(err, rheo.ErrRefused) {
				t.Errorf("code %d: got %v, want only the error of the context", code, err)
			}
		}
	}
}

func TestExplainUnopenedFile(t *testing.T) {
	t.Parallel()
	s := &session{}
	for _, unused := range []bool{true, false} {
		s.unused.Store(unused)
		err := s.explainStatement(t.Context(), &moderncError{codeCantOpen})
		if errors.Is(err, rheo.ErrRefused) != unused || errors.Is(err, rheo.ErrUnavailable) == unused {
			t.Errorf("unused %t: %v", unused, err)
		}
	}
}
