package demo

import (
	"net/http"
	"os"

	"github.com/catga/catga-go/dashboard"
)

// setRunning suspends or resumes a process.
func setRunning(*os.Process, bool) error {
	return &dashboard.Problem{
		Status: http.StatusNotImplemented, Code: "not_on_windows",
		Message: "Processes cannot be suspended on Windows. Kill the node instead.",
	}
}
