// Wordcount counts the lines and words of all .go files in a directory. A coordinator enqueues one message per file,
// and its worker processes send back their counts. The program then verifies the result by counting without the cluster.
//
//	go run ./examples/wordcount            count the Go source tree
//	go run ./examples/wordcount -kill 1    kill a worker halfway
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/term"
)

// workerURL is the environment variable that passes the NATS URL to a worker.
const workerURL = "WORDCOUNT_NATS_URL"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	interrupted := ctx.Err() != nil
	stop()
	switch {
	case errors.Is(err, flag.ErrHelp):
	case err != nil && interrupted:
		fmt.Fprintln(os.Stderr, "wordcount: interrupted")
		os.Exit(130)
	case err != nil:
		fmt.Fprintln(os.Stderr, "wordcount:", strings.ReplaceAll(err.Error(), "\n", "; "))
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	flags := flag.NewFlagSet("wordcount", flag.ContinueOnError)
	flags.SetOutput(stderr)
	var (
		dir     = flags.String("dir", "", "count the .go files in this `directory` (default: the Go source tree)")
		workers = flags.Int("workers", 3, "start this many worker `processes`")
		kill    = flags.Int("kill", 0, "kill this many `workers` halfway, while they are working")
		url     = flags.String("url", "", "use the NATS server at this `URL` (default: start one in this process)")
		asJSON  = flags.Bool("json", false, "print JSON instead of a table")
		worker  = flags.String("worker", "", "internal: run as the worker with this ID")
		name    = flags.String("cluster", "", "internal: the cluster of the worker")
	)
	if err := flags.Parse(args); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			return err
		}
		return errors.New("see the usage above")
	}
	if *worker != "" {
		if err := runWorker(ctx, os.Getenv(workerURL), *name, *worker, stdin); err != nil {
			return fmt.Errorf("%s: %w", *worker, err)
		}
		return nil
	}
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("unexpected argument %q: use -dir for the directory", flags.Arg(0))
	case *workers < 1 || *workers > 64:
		return fmt.Errorf("-workers %d: use 1 to 64", *workers)
	case *kill < 0 || *kill >= *workers:
		return fmt.Errorf("-kill %d of %d workers: one must be left", *kill, *workers)
	}
	files, err := find(ctx, *dir)
	if err != nil {
		return err
	}

	j := &job{
		cluster: "wordcount-" + strings.ToLower(rand.Text()[:8]),
		files:   files, workers: *workers, kill: *kill, url: *url,
		bar: newProgress(stderr, len(files), !*asJSON && isTerminal(stderr)),
	}
	res, err := j.run(ctx)
	j.bar.end()
	if err != nil {
		return err
	}
	start := time.Now()
	plain, err := countAll(ctx, files)
	if err != nil {
		return err
	}
	plainSeconds := time.Since(start).Seconds()
	r := newReport(j, res, plain)
	if *asJSON {
		err = r.writeJSON(stdout)
	} else {
		err = writeTable(stdout, r, res, plainSeconds)
	}
	return errors.Join(err, r.check(plain))
}

// find returns the .go files in dir. The default is the Go source tree.
func find(ctx context.Context, dir string) ([]string, error) {
	if dir == "" {
		out, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
		if err != nil {
			return nil, fmt.Errorf("go env GOROOT: %w: choose a directory with -dir", err)
		}
		dir = filepath.Join(strings.TrimSpace(string(out)), "src")
	}
	dir, err := filepath.Abs(dir) // Workers may have a different working directory.
	if err != nil {
		return nil, err
	}
	files, err := findGoFiles(dir)
	if err != nil {
		return nil, err
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("no .go files in %s", dir)
	}
	return files, nil
}

// countAll counts the files without the cluster.
func countAll(ctx context.Context, files []string) (total figures, err error) {
	for _, path := range files {
		if ctx.Err() != nil {
			return total, context.Cause(ctx)
		}
		f, err := countFile(path)
		if err != nil {
			return total, err
		}
		total.add(f)
	}
	return total, nil
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
