package main

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/pprof"
	"strconv"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/dashboard"
	"github.com/catga/catga-go/jobs"
)

func (s *service) newMux() *http.ServeMux {
	mux := http.NewServeMux()
	mux.Handle("/ready", s.node.Health())
	mux.Handle("/metrics", dashboard.Metrics(s.node))
	mux.Handle("/goroutines", pprof.Handler("goroutine"))
	handle := func(pattern string, f func(*http.Request) (any, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			result, err := f(r)
			if err != nil {
				http.Error(w, err.Error(), cluster.HTTPStatus(err))
				return
			}
			_ = json.NewEncoder(w).Encode(result) // The client reports a broken connection.
		})
	}
	handle("/do/{operation}/{id}", func(r *http.Request) (any, error) {
		return s.try(r.Context(), r.PathValue("operation"), r.PathValue("id"))
	})
	handle("/burst/{id}/{size}", s.sendBurst)
	handle("/batch/{size}", s.sendBatch)
	handle("/owners", s.listOwners)
	handle("/totals", s.readTotals)
	return mux
}

func (s *service) sendBurst(r *http.Request) (any, error) {
	size, err := strconv.Atoi(r.PathValue("size"))
	if err != nil {
		return nil, err
	}

	var uploads []cluster.Message
	var videos []jobs.BatchItem
	for _, id := range listIDs(r.PathValue("id"), size) {
		uploads = append(uploads, upload{id})
		videos = append(videos, jobs.BatchItem{ID: id, Message: video{id}})
	}
	return nil, errors.Join(
		s.node.SendBatch(r.Context(), cluster.Any(), uploads),
		jobs.StartBatch(r.Context(), s.node, videos),
	)
}

func (s *service) sendBatch(r *http.Request) (any, error) {
	size, err := strconv.Atoi(r.PathValue("size"))
	if err != nil {
		return nil, err
	}

	var rows []cluster.Message
	for i := range size {
		rows = append(rows, row{strconv.Itoa(i)})
	}
	return nil, s.node.SendBatch(r.Context(), cluster.Any(), rows)
}

// ownership is one node's view of the cluster.
type ownership struct {
	Node      string
	Members   int
	Keys      []string // the keys whose tasks this node should run
	Running   []string // those that it runs
	IsLeading bool
	Present   map[string][]string // the keys in its copy of the directory, by node
}

func (s *service) listOwners(*http.Request) (any, error) {
	own := ownership{Node: s.node.ID(), Members: len(s.node.Members()), Present: map[string][]string{}}
	own.Keys = s.listOwnedTasks()
	own.Running = listValues(&s.view.tasks)
	own.IsLeading = s.view.isLeading.Load()
	for _, e := range s.devices.List("") {
		own.Present[e.Node] = append(own.Present[e.Node], e.Key)
	}
	return own, nil
}

type totals struct{ Increments, DeadLetters int }

func (s *service) readTotals(r *http.Request) (any, error) {
	var sum totals
	accounts, err := s.accounts.All(r.Context())
	if err != nil {
		return nil, err
	}
	for _, value := range accounts {
		sum.Increments += value
	}
	for _, err := range s.node.DeadLetters().List(r.Context(), "") {
		if err != nil {
			return nil, err
		}
		sum.DeadLetters++
	}
	return sum, nil
}
