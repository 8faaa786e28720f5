package instance

import (
	"crypto/rand"
	"errors"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/catga/catga-go/embedded/internal/failure"
	"github.com/catga/catga-go/embedded/internal/restore"
	"github.com/catga/catga-go/internal/wire"
)

const (
	// InternalUserPrefix starts the names of the users that a server creates for itself.
	InternalUserPrefix = "catga."
	// OperatorUser is the user name that goes with Spec.OperatorPassword.
	OperatorUser = "operator"
)

type login struct{ user, password string }

// newLogin returns credentials that only this process knows.
func newLogin(name string) login { return login{InternalUserPrefix + name, rand.Text()} }

// refuseAnonymous makes the server reject clients without credentials. If the system account is the only configured
// account, nats-server accepts them unless its configuration has an authorization block.
func refuseAnonymous(o *server.Options) {
	token := o.Authorization
	if err := o.ProcessConfigString("authorization {}"); err != nil {
		panic(err) // The input is a constant.
	}
	o.Authorization = token
}

// addInternalUsers adds the users of in-process connections and, in a cluster, the system account.
func (i *Instance) addInternalUsers(o *server.Options) {
	if i.client != (login{}) {
		o.Users = append(o.Users, &server.User{Username: i.client.user, Password: i.client.password})
	}
	if !i.Spec.IsClustered() {
		return
	}
	system := server.NewAccount(server.DEFAULT_SYSTEM_ACCOUNT)
	_ = system.AddServiceExportWithResponse(restore.ReportsSubject, server.Streamed, nil) // The subjects are valid.
	_ = system.AddServiceExport(wire.SyncServer("*"), nil)
	o.Accounts, o.SystemAccount = []*server.Account{system}, system.Name
	o.Users = append(o.Users, &server.User{Username: i.system.user, Password: i.system.password, Account: system})
	if password := i.Spec.OperatorPassword; password != "" {
		o.Users = append(o.Users, &server.User{Username: OperatorUser, Password: password, Account: system})
	}
	i.Spec.addLifelineUser(o)
	if i.client != (login{}) || o.Authorization != "" {
		refuseAnonymous(o)
	} else {
		anyone := newLogin("anyone")
		o.Users = append(o.Users, &server.User{Username: anyone.user, Password: anyone.password})
		o.NoAuthUser = anyone.user
	}
}

// SetUsers replaces the users of a server that was launched with some.
func (i *Instance) SetUsers(passwords []*server.User, keys []*server.NkeyUser) error {
	o := i.base.Clone()
	o.Users, o.Nkeys = passwords, keys
	i.addInternalUsers(o)
	err := i.NATS.ReloadOptions(o)
	i.removeTempDir() // The reload has recreated it.
	if err != nil {
		return failure.Wrap(failure.ErrFailed, err)
	}
	return i.restrictToMemory() // The reload has reset the limits of the account.
}

// restrictToMemory forbids file storage on a server without a directory.
func (i *Instance) restrictToMemory() error {
	if i.Dir != nil {
		return nil
	}
	err := i.NATS.GlobalAccount().UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{"": {
		MaxMemory: -1, MaxStore: 0, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1,
		MemoryMaxStreamBytes: -1, StoreMaxStreamBytes: -1,
	}})
	if err != nil {
		return failure.Wrap(failure.ErrFailed, err)
	}
	return nil
}

// importServices lets the clients of a clustered server compare the replicas on all servers, and have them synced after a
// restore.
func (i *Instance) importServices() error {
	if !i.Spec.IsClustered() {
		return nil
	}
	clients, system := i.NATS.GlobalAccount(), i.NATS.SystemAccount()
	syncs := wire.SyncServer("*")
	err := errors.Join(
		clients.AddServiceImport(system, wire.PingReplicasSubject, restore.ReportsSubject),
		clients.AddServiceImport(system, syncs, syncs),
	)
	if err != nil {
		return failure.Wrap(failure.ErrFailed, err)
	}
	return nil
}
