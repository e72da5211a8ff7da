package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"net"
	"net/http"
	"strconv"
	"time"

	"gorm.io/gorm"
)

var errBadRequest = errors.New(`send JSON with "at", an RFC 3339 time within the next nine years, and for a booking also "patient"`)

func newRoutes(c *calendar) *http.ServeMux {
	mux := http.NewServeMux()
	mux.Handle("POST /appointments", endpoint(func(r *http.Request) (Appointment, error) {
		a, ok := readAppointment(r)
		if !ok || a.Patient == "" {
			return a, errBadRequest
		}
		return c.book(r.Context(), a.Patient, a.At)
	}))
	mux.Handle("PATCH /appointments/{id}", endpoint(func(r *http.Request) (Appointment, error) {
		a, ok := readAppointment(r)
		if !ok {
			return a, errBadRequest
		}
		return c.move(r.Context(), readID(r), a.At)
	}))
	mux.Handle("DELETE /appointments/{id}", endpoint(func(r *http.Request) (Appointment, error) {
		return c.cancel(r.Context(), readID(r))
	}))
	return mux
}

// readAppointment limits the date, because a reminder can be scheduled at most ten years ahead.
func readAppointment(r *http.Request) (a Appointment, ok bool) {
	err := json.NewDecoder(r.Body).Decode(&a)
	return a, err == nil && a.At.After(time.Now()) && a.At.Before(time.Now().AddDate(9, 0, 0))
}

// readID returns 0, which no appointment has, if the ID is not a number.
func readID(r *http.Request) int {
	id, _ := strconv.Atoi(r.PathValue("id"))
	return id
}

// endpoint answers a request with an appointment or an error.
type endpoint func(r *http.Request) (Appointment, error)

func (e endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 1024)
	a, err := e(r)
	switch {
	case errors.Is(err, errBadRequest):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case errors.Is(err, gorm.ErrRecordNotFound):
		http.Error(w, "no such appointment", http.StatusNotFound)
	case err != nil:
		log.Printf("%s: %v", r.Pattern, err)
		http.Error(w, "internal error", http.StatusInternalServerError)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(a) // fails only if the client has gone
	}
}

// serve answers requests until ctx is cancelled, and then lets the running ones finish.
func serve(ctx context.Context, listener net.Listener, handler http.Handler) error {
	server := &http.Server{Handler: handler, ReadHeaderTimeout: 5 * time.Second}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(listener) }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 20*time.Second)
	defer cancel()
	err := server.Shutdown(ctx)
	<-ended
	return err
}
