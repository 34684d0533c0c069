package acme

import (
	"cmp"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Kind is what a [Task] does.
type Kind string

// The kinds of [Task].
const (
	// Register creates, checks or updates the account.
	Register Kind = "register"
	// Renew orders for a host that has a certificate from the CA.
	Renew Kind = "renew"
	// FirstOrder orders for a host that has none.
	FirstOrder Kind = "first order"
	// Retry is a FirstOrder for a host whose last attempt failed.
	Retry Kind = "retry"
	// Check asks the CA when to renew.
	Check Kind = "check"
	// Import reads a host's certificate from its secret.
	Import Kind = "import"
	// Wait records why a host's order cannot be placed.
	Wait Kind = "wait"
	// Prune removes the rows of released hosts.
	Prune Kind = "prune"
)

// workers is how many tasks of a kind run at once. No kind shares its workers, so hosts that keep failing delay
// neither new hosts nor renewals.
var workers = map[Kind]int{Register: 1, Renew: 16, FirstOrder: 16, Retry: 8, Check: 4, Import: 16, Wait: 16, Prune: 1}

// Task is one piece of work.
type Task struct {
	Kind Kind
	// Host is empty for Register and Prune.
	Host string
	// Secret is that of an Import.
	Secret string
	// Why is the failure that a Wait records.
	Why *fsm.CertificateFailure

	// deadline orders the tasks of a kind: it is when the host's certificate expires.
	deadline time.Time
}

// Key is the same for tasks that must not run together.
func (t Task) Key() string { return cmp.Or(t.Host, "("+string(t.Kind)+")") }

// Facts are what a leader knows besides the state. A new leader starts without any, which is safe.
type Facts struct {
	Now time.Time
	// Running has the tasks in progress, by their key.
	Running map[string]Kind
	// HeldUntil delays tasks, by their key, whose result could not be committed.
	HeldUntil map[string]time.Time
	// CheckAt is when to repeat a host's Check, or its failed Import.
	CheckAt map[string]time.Time
	// Unreadable has the data keys that this cluster does not have.
	Unreadable map[string]bool
}

// Plan returns the tasks to start now. It is a pure function.
func Plan(s *fsm.State, f Facts) []Task {
	p := planner{state: s, Facts: f, challenges: answerable(s)}
	if settings, configured := s.ACME(); configured {
		p.settings = settings
		p.account, _ = s.ACMEAccounts.Get(settings.Directory)
	}

	var wanted []Task
	if p.mustRegister() {
		wanted = append(wanted, Task{Kind: Register})
	}
	if len(s.PrunableCertificates(f.Now)) > 0 {
		wanted = append(wanted, Task{Kind: Prune})
	}

	freeRows := fsm.MaxCertificates - s.Certificates.Len()
	for _, host := range s.TLSHosts() {
		if !s.Certificates.Has(host.Host) {
			if freeRows <= 0 { // until Prune has made room; a restore can exceed the limit
				continue
			}
			freeRows--
		}

		if task := p.forHost(host); task.Kind != "" {
			wanted = append(wanted, task)
		}
	}

	slices.SortStableFunc(wanted, func(a, b Task) int { return a.deadline.Compare(b.deadline) })
	return p.admit(wanted)
}

type planner struct {
	Facts
	state      *fsm.State
	settings   *fsm.ACMESettings // nil if there are none
	account    *fsm.ACMEAccount  // nil if there is none yet
	challenges []string
}

// rowOf returns a host's row, or an empty one with revision 0.
func rowOf(s *fsm.State, host string) *fsm.Certificate {
	if row, exists := s.Certificates.Get(host); exists {
		return row
	}
	return &fsm.Certificate{Host: host}
}

// answerable lists the types of challenge that some node has a listener for, the preferred one first.
func answerable(s *fsm.State) (types []string) {
	var hasHTTP, hasHTTPS bool
	for _, n := range s.Nodes.All() {
		if n.State != fsm.NodeStateDown {
			hasHTTP = hasHTTP || n.HTTP != ""
			hasHTTPS = hasHTTPS || n.HTTPS != ""
		}
	}

	if hasHTTP {
		types = append(types, fsm.ChallengeHTTP)
	}
	if hasHTTPS {
		types = append(types, fsm.ChallengeTLSALPN)
	}
	return types
}

func (p *planner) isBackingOff(f *fsm.CertificateFailure) bool {
	return f != nil && p.Now.Before(f.RetryAt)
}

func (p *planner) mustRegister() bool {
	switch {
	case p.settings == nil || p.settings.Paused:
		return false
	case p.account == nil:
		return true
	case p.isBackingOff(p.account.Failure):
		return false
	}
	return !p.accountWorks() || p.account.Failure != nil || p.account.Email != p.settings.Email
}

// accountWorks reports whether orders can be placed. A refused contact address does not stop an account that exists.
func (p *planner) accountWorks() bool {
	a := p.account
	if a == nil || a.URL == "" || a.Exposed || p.Unreadable[a.Key.Key] || needsNewBinding(a, p.settings) {
		return false
	}
	return a.Failure == nil || isContactProblem(a.Failure.Code)
}

// needsNewBinding reports whether the settings name another external account. A binding cannot be changed, so that
// takes a new ACME account.
func needsNewBinding(a *fsm.ACMEAccount, settings *fsm.ACMESettings) bool {
	return a.URL != "" && settings.EABKeyID != "" && settings.EABKeyID != a.EABKeyID
}

// forHost returns what a host needs, or the zero Task.
func (p *planner) forHost(host fsm.TLSHost) Task {
	row := rowOf(p.state, host.Host)
	task := Task{Host: host.Host, Secret: host.Secret}
	if row.Current != nil {
		task.deadline = row.Current.NotAfter
	}

	switch {
	case host.Secret != "":
		if p.mustImport(row, host.Secret) {
			task.Kind = Import
		}
	case !p.mustOrder(row):
		if p.mustCheck(row) {
			task.Kind = Check
		}
	case p.isBackingOff(row.Failure):
	case p.obstacle() != nil:
		return waitTask(row, p.obstacle())
	case !p.accountWorks():
	case row.Current.IssuedBy(p.settings.Directory):
		task.Kind = Renew
	case row.Failure != nil && row.Failure.Count > 0:
		task.Kind = Retry
		task.deadline = row.Failure.At
	default:
		task.Kind = FirstOrder
	}
	return task
}

func (p *planner) mustImport(row *fsm.Certificate, name string) bool {
	var hash string
	if secret, exists := p.state.Secrets.Get(name); exists {
		hash = fsm.SecretHash(secret)
	}

	switch {
	case hash != row.SecretHash:
		return true
	case row.Failure != nil: // time may help: the certificate becomes valid, or a recovery key opens the secret
		return !p.Now.Before(p.CheckAt[row.Host])
	}
	return hash == "" || row.Current == nil || row.Current.Secret != name || p.Unreadable[row.Current.Key.Key]
}

func (p *planner) mustOrder(row *fsm.Certificate) bool {
	switch {
	case row.Current == nil || row.Current.Secret != "" || p.Unreadable[row.Current.Key.Key]:
		return true
	case row.RenewRequested || row.Order != nil || row.Failure != nil:
		return true
	case p.settings != nil && !row.Current.IssuedBy(p.settings.Directory):
		return true
	}
	return !p.Now.Before(row.RenewAt)
}

func (p *planner) mustCheck(row *fsm.Certificate) bool {
	return p.settings != nil && !p.settings.Paused && p.accountWorks() && !p.Now.Before(p.CheckAt[row.Host])
}

// obstacle returns what keeps all hosts from being ordered, or nil.
func (p *planner) obstacle() *fsm.CertificateFailure {
	switch {
	case p.settings == nil:
		return &notConfigured
	case p.settings.Paused:
		return &paused
	case len(p.challenges) == 0:
		return &noListener
	case p.account != nil && !p.accountWorks() && p.isBackingOff(p.account.Failure):
		return p.account.Failure
	}
	return nil
}

// waitTask returns the task that records why a host waits, or the zero Task if its row says so already.
func waitTask(row *fsm.Certificate, why *fsm.CertificateFailure) Task {
	if row.Failure != nil && row.Failure.Code == why.Code {
		return Task{}
	}
	return Task{Kind: Wait, Host: row.Host, Why: why}
}

// admit returns those of the wanted tasks for which there is a worker and, for first orders, budget.
func (p *planner) admit(wanted []Task) (admitted []Task) {
	var budget int
	if p.account != nil {
		budget = p.account.FirstOrdersLeft(p.Now)
	}
	isSpent := budget == 0

	busy := map[Kind]int{}
	for key, kind := range p.Running {
		busy[kind]++
		if p.costsBudget(Task{Kind: kind, Host: key}) {
			budget--
		}
	}

	for _, task := range wanted {
		_, isRunning := p.Running[task.Key()]
		if isRunning || p.Now.Before(p.HeldUntil[task.Key()]) {
			continue
		}
		if isSpent && p.costsBudget(task) {
			task = waitTask(rowOf(p.state, task.Host), &budgetSpent)
		}
		if task.Kind == "" || busy[task.Kind] >= workers[task.Kind] {
			continue
		}

		if p.costsBudget(task) {
			if budget <= 0 {
				continue
			}
			budget--
		}
		busy[task.Kind]++
		admitted = append(admitted, task)
	}
	return admitted
}

// costsBudget reports whether a task will place a first order that the budget has not been charged for.
func (p *planner) costsBudget(t Task) bool {
	isFirst := t.Kind == FirstOrder || t.Kind == Retry
	return isFirst && !isResumable(p.state, rowOf(p.state, t.Host).Order, p.account, p.Now)
}

// maxOrderAge is the age at which an order that the CA has never finished is given up.
const maxOrderAge = 24 * time.Hour

// isResumable reports whether an order can go on. One whose key was sealed before a rotation cannot: a removed member
// may know that key.
func isResumable(s *fsm.State, order *fsm.CertificateOrder, account *fsm.ACMEAccount, now time.Time) bool {
	keys, secured := s.NewestKey()
	if order == nil || account == nil || !secured {
		return false
	}
	return order.Account == account.URL && order.Key.Key == keys.DataKey && now.Sub(order.StartedAt) < maxOrderAge
}
