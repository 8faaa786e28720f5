package main

// countTask asks any worker to count one file.
type countTask struct {
	File int // index in the coordinator's list of files
	Path string
}

func (countTask) Kind() string { return "wordcount.count" }

// taskBegun tells the coordinator that a worker has begun a task. It is sent at most once, because
// the result does not depend on it.
type taskBegun struct{ File int }

func (taskBegun) Kind() string { return "wordcount.begun" }

// taskCounted is the result of one task.
type taskCounted struct {
	File    int
	Figures figures
	Err     string // why the file could not be read
}

func (taskCounted) Kind() string { return "wordcount.counted" }

// flush is the File of a taskCounted that the coordinator sends to itself. When it arrives, all
// results that were stored before it have arrived as well.
const flush = -1
