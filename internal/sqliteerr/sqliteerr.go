// Package sqliteerr extracts SQLite's result code from any driver's errors.
package sqliteerr

import (
	"errors"
	"reflect"
)

// The result codes related to locking: https://www.sqlite.org/rescode.html
const (
	codeBusy     = 5
	codeLocked   = 6
	codeProtocol = 15

	// codeBusySnapshot is an extended code. It means that the transaction's read snapshot is out of date, so the
	// transaction cannot write, no matter how long it waits.
	codeBusySnapshot = codeBusy | 2<<8
)

// IsLocked reports whether a statement failed because another connection holds a lock, so that a retry may succeed.
func IsLocked(err error) bool {
	code, known := Code(err)
	if !known || code == codeBusySnapshot {
		return false
	}
	code &= 0xff
	return code == codeBusy || code == codeLocked || code == codeProtocol
}

// IsConstraint reports whether a statement violated a constraint, such as a foreign key.
func IsConstraint(err error) bool {
	const codeConstraint = 19
	code, known := Code(err)
	return known && code&0xff == codeConstraint
}

// Code returns the SQLite result code in a driver's error, preferring the extended code if the driver provides it.
//
// Code uses reflection because each driver has its own error type, and this package imports none of the drivers.
// modernc.org/sqlite has a Code method, ncruces/go-sqlite3 has Code and ExtendedCode methods that return its own types,
// and mattn/go-sqlite3 has fields with those names.
func Code(err error) (code int, known bool) {
	var withCode interface{ Code() int }
	if errors.As(err, &withCode) {
		return withCode.Code(), true
	}
	for ; err != nil; err = causeOf(err) {
		value := reflect.ValueOf(err)
		for _, name := range []string{"ExtendedCode", "Code"} {
			if code, ok := integerOf(value.MethodByName(name)); ok {
				return code, true
			}
			if fields := reflect.Indirect(value); fields.Kind() == reflect.Struct {
				if code, ok := integerOf(fields.FieldByName(name)); ok && code != 0 {
					return code, true
				}
			}
		}
	}
	return 0, false
}

// causeOf is like [errors.Unwrap], but also handles sqlitestore's errors, which wrap their kind first and their cause
// last.
func causeOf(err error) error {
	if several, ok := err.(interface{ Unwrap() []error }); ok {
		wrapped := several.Unwrap()
		return wrapped[len(wrapped)-1]
	}
	return errors.Unwrap(err)
}

func integerOf(v reflect.Value) (value int, ok bool) {
	if v.IsValid() && v.Kind() == reflect.Func && v.Type().NumIn() == 0 && v.Type().NumOut() == 1 {
		v = v.Call(nil)[0]
	}
	switch {
	case !v.IsValid():
		return 0, false
	case v.CanInt():
		return int(v.Int()), true
	case v.CanUint():
		return int(v.Uint()), true
	}
	return 0, false
}
