package clients

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// A collection holds the objects that one List operation shows, such as the tags of a key.
type collection struct {
	collectionID
	items map[string]*object // by name
	names []string           // in order of appearance
	lists []listing
	// unfinished holds the first pages of paginated lists, by the marker of the page that follows.
	unfinished map[string]listing
	// absent returns the step of a complete list for an object that it omits.
	absent func(step) step
	owner  *member // set for tags and grants, which begin anew with each creation of their key
}

type collectionID struct {
	kind, region, account string
	key                   string // set if the list is filtered by key
	principal             string // set if the list is filtered by a grant's principal
}

// A listing is a complete list response, or all pages of one. An item that it omits was absent at some
// point between the start of the first page and the end of the last.
type listing struct {
	step
	shown     map[string]*request // the page of each item
	latestEnd int64               // of this listing and those before it
}

func newCollection(id collectionID) *collection {
	return &collection{
		collectionID: id,
		items:        map[string]*object{},
		unfinished:   map[string]listing{},
		absent:       func(s step) step { return s.reading(is(unset)) },
	}
}

func (a *analysis) collection(id collectionID) *collection {
	c := a.collections[id]
	if c == nil {
		c = newCollection(id)
		a.collections[id] = c
		a.collectionOrder = append(a.collectionOrder, c)
	}
	return c
}

func (c *collection) include(name string, o *object) {
	if c.items[name] == nil {
		c.items[name] = o
		c.names = append(c.names, name)
	}
}

// addList notes that a response showed the named items. If it completes a list, it shows that the
// others are absent. A marker is the position of a page's last item, so no item can appear twice.
func (a *analysis) addList(c *collection, r *request, names []string) {
	r.checked = true
	l := listing{step: stepOf(r), shown: map[string]*request{}}
	if r.laterPage {
		earlier, ok := c.unfinished[r.Request.Marker]
		if !ok || earlier.req.level != r.level || earlier.req.SentToken != r.SentToken {
			return
		}
		delete(c.unfinished, r.Request.Marker)
		l.shown = earlier.shown
		l.start = min(l.start, earlier.start)
		l.freshFrom = min(l.freshFrom, earlier.freshFrom)
	}
	for _, name := range names {
		if earlier := l.shown[name]; earlier != nil && name != "" {
			a.countOnce(isolation, r)
			const text = "a list must have every item once, but %s returned %s twice"
			a.report(isolation, fmt.Sprintf(text, r.Operation, name), earlier, r)
		}
		l.shown[name] = r
	}
	switch {
	case !r.Response.More:
		c.lists = append(c.lists, l)
	case r.Response.Next != "":
		c.unfinished[r.Response.Next] = l
	}
}

// addOmissionOfAll notes that a response other than a list showed that the collection is empty.
func (c *collection) addOmissionOfAll(r *request) {
	c.lists = append(c.lists, listing{step: stepOf(r)})
}

// completeCollection adds the steps that can be derived only once all items of c, such as all tags of a
// key, are known: each item's value at the creation of its key, and a read of "absent" for the complete
// List responses that omit the item.
func (a *analysis) completeCollection(c *collection) {
	byLevel := map[string][]listing{} // by consistency level, which decides how stale a list may be
	for _, l := range c.lists {
		level := l.req.level
		if l.req.strong() {
			level = "" // all linearizable consistency levels form one group
		}
		byLevel[level] = append(byLevel[level], l)
	}
	// addOmissions uses binary search, for which it needs the running maximum of the end times.
	for _, lists := range byLevel {
		slices.SortStableFunc(lists, func(a, b listing) int { return cmp.Compare(a.start, b.start) })
		latest := always
		for i := range lists {
			latest = max(latest, lists[i].end)
			lists[i].latestEnd = latest
		}
	}
	for _, name := range c.names {
		o := c.items[name]
		c.addFirstValues(name, o)
		steps := slices.Clone(o.steps) // the item's reads and writes so far
		slices.SortFunc(steps, func(a, b *step) int { return cmp.Compare(a.start, b.start) })
		for _, level := range sortedKeys(byLevel) {
			c.addOmissions(name, o, steps, byLevel[level])
		}
	}
}

// addFirstValues adds the first value of a tag or grant for each creation of its key.
func (c *collection) addFirstValues(name string, o *object) {
	if c.owner == nil {
		return
	}
	for _, creation := range c.owner.creations {
		first := unset
		if change := creation.req.Request.Tags; change != nil && c.kind == "tags" {
			if value, ok := change.Set[name]; ok {
				first = value
			}
		}
		o.add(creation.ofRegister(first))
	}
}

// ofRegister returns a creation of a key as a write to one of its registers. No request can use them
// before a replica has arrived, so the write can be placed within the ReplicateKey.
func (s step) ofRegister(value string) step {
	s.end = s.req.End
	s.need = 0
	s.effect = noEffect
	return s.writing(value)
}

// addOmissions adds a step for the lists that omit an object. The lists have one consistency level,
// and own holds the object's other steps by start.
//
// Between two of those steps, only the first list that must be up to date and the last one can add
// anything. Leaving out the others keeps the work linear when both lists and objects are many.
func (c *collection) addOmissions(name string, o *object, own []*step, lists []listing) {
	next := 0
	for _, s := range own {
		from := countWhile(lists, func(l listing) bool { return l.latestEnd < s.start })
		to := countWhile(lists, func(l listing) bool { return l.upToDateFrom() <= s.end })
		if s.end == never {
			to = from
		}
		for i := max(next, from-1); i <= min(to, len(lists)-1); i++ {
			next = i + 1
			if l := lists[i]; l.shown[name] == nil {
				o.add(c.absent(l.step))
			}
		}
	}
}

// upToDateFrom returns a time from which the list is expected to be up to date.
func (l listing) upToDateFrom() int64 {
	if l.freshFrom == always {
		return l.start
	}
	return l.freshFrom
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
