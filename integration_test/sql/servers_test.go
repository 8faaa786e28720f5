package sql_test

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/catga/catga-go/internal/natstest"
	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/mattn/go-sqlite3"
)

// server is a database server. It listens on a socket in a folder of its own.
type server struct {
	dir, driver, admin, other string // the names of its first database and of others, for sql.Open
	program                   string
	args                      []string
	kill                      syscall.Signal // ends it like a crash
	cmd                       *exec.Cmd
	log                       natstest.Transcript
}

// shared has the servers that tests share, one for each kind. endServers ends them.
var (
	shared = map[string]func() (*server, error){
		"PostgreSQL": sync.OnceValues(newPostgres), "MySQL": sync.OnceValues(newMySQL), "MariaDB": sync.OnceValues(newMariaDB),
	}
	running sync.Map // of *server
)

func endServers() {
	running.Range(func(s, _ any) bool {
		s.(*server).end()
		return true
	})
}

func newPostgres() (*server, error) {
	initdb, err := program("initdb", "apt-get install postgresql")
	if err != nil {
		return nil, err
	}
	s, err := newServer("pgx", initdb, "-D", "DIR/data", "-U", "test", "-A", "trust", "-E", "UTF8", "--no-locale", "-N")
	if err != nil {
		return nil, err
	}
	s.program, s.kill = filepath.Join(filepath.Dir(initdb), "postgres"), syscall.SIGQUIT // at once, with its children
	s.args = []string{"-D", "DIR/data", "-k", "DIR", "-c", "listen_addresses=", "-c", "max_connections=300", "-c", "log_line_prefix=[%d] "}
	s.admin, s.other = "host="+s.dir+" user=test dbname=postgres", "host="+s.dir+" user=test dbname=%s"
	return s, s.start()
}

func newMySQL() (*server, error) {
	mysqld, err := program("mysqld", "micromamba create -p DIR -c conda-forge mysql-server, and add DIR/bin to PATH")
	if err != nil {
		return nil, err
	}
	s, err := newServer("mysql", mysqld, "--no-defaults", "--initialize-insecure", "--datadir=DIR/data")
	if err != nil {
		return nil, err
	}
	return s, s.startInnoDB(mysqld, "--mysqlx=OFF")
}

func newMariaDB() (*server, error) {
	const get = "apt-get install mariadb-server-core mariadb-client-core"
	install, err := program("mariadb-install-db", get)
	if err != nil {
		return nil, err
	}
	mariadbd, err := program("mariadbd", get)
	if err != nil {
		return nil, err
	}
	s, err := newServer("mysql", install, "--no-defaults", "--datadir=DIR/data", "--auth-root-authentication-method=normal", "--skip-test-db")
	if err != nil {
		return nil, err
	}
	return s, s.startInnoDB(mariadbd)
}

func (s *server) startInnoDB(program string, more ...string) error {
	s.program, s.kill = program, syscall.SIGKILL
	s.args = append([]string{
		"--no-defaults", "--datadir=DIR/data", "--socket=DIR/socket", "--pid-file=DIR/pid",
		"--skip-networking", "--skip-log-bin", "--max-connections=300",
	}, more...)
	s.admin, s.other = "root@unix("+s.dir+"/socket)/", "root@unix("+s.dir+"/socket)/%s"
	return s.start()
}

// program returns the path of a program, or an error that says how to get it.
func program(name, get string) (string, error) {
	dirs, _ := filepath.Glob("/usr/lib/postgresql/*/bin") // Debian has its programs only there
	for _, dir := range append(filepath.SplitList(os.Getenv("PATH")), append(dirs, "/usr/sbin")...) {
		path := filepath.Join(dir, name)
		version, err := exec.Command(path, "--version").Output()
		if err == nil && (name != "mysqld" || !strings.Contains(string(version), "MariaDB")) { // MariaDB has one, too
			return path, nil
		}
	}
	return "", fmt.Errorf("this test needs the program %s: %s", name, get)
}

// newServer runs the program that creates the data of a server. DIR in arguments is the folder of the server.
func newServer(driver, program string, args ...string) (*server, error) {
	dir, err := os.MkdirTemp("", "sql") // a short name, because that of a socket has 107 bytes at most
	if err != nil {
		return nil, err
	}
	s := &server{driver: driver, dir: dir}
	running.Store(s, true)
	cmd := s.command(program, args)
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", program, err, s.log.String())
	}
	return s, nil
}

func (s *server) command(program string, args []string) *exec.Cmd {
	cmd := exec.Command(program, strings.Split(strings.ReplaceAll(strings.Join(args, "\n"), "DIR", s.dir), "\n")...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.dir, &s.log, &s.log
	cmd.Env = append(cmd.Environ(), "TMPDIR="+s.dir) // A starting MySQL deletes the temporary tables of any server there.
	endWithTest(cmd)
	return cmd
}

// start starts the server and waits until it answers.
func (s *server) start() error {
	s.cmd = s.command(s.program, s.args)
	if err := s.cmd.Start(); err != nil {
		return err
	}
	db, err := sql.Open(s.driver, s.admin)
	if err != nil {
		return err
	}
	defer db.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for {
		if err = db.PingContext(ctx); err == nil {
			return nil
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("%s does not answer: %w\n%s", s.program, err, s.log.String())
		}
	}
}

// crash ends the server at once, and starts it again.
func (s *server) crash() error {
	_ = s.cmd.Process.Signal(s.kill)
	_ = s.cmd.Wait()
	return s.start()
}

func (s *server) end() {
	if s.cmd != nil {
		_ = s.cmd.Process.Signal(s.kill)
		_ = s.cmd.Wait()
	}
	_ = os.RemoveAll(s.dir)
	running.Delete(s)
}
