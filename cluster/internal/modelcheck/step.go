package modelcheck

import "github.com/meridian-kms/meridian/keyengine/family"

// Step is one transition in an outcome's schedule, for drawing. Its cause is a call, a message or a timer.
type Step struct {
	Region   string    `json:"region"`
	Call     int       `json:"call,omitempty"`     // position in Race.Calls, from 1
	Response *Response `json:"response,omitempty"` // to the call; nil if the call only starts its precheck
	Precheck string    `json:"precheck,omitempty"` // the Region whose precheck produced Response
	From     string    `json:"from,omitempty"`     // the Region that sent Message
	Message  string    `json:"message,omitempty"`
	Timer    string    `json:"timer,omitempty"`
	Events   []string  `json:"events,omitempty"` // committed in Region
	Key      *Key      `json:"key,omitempty"`    // in Region after the events
}

// step converts an edge of the search to its exported description: its cause, and its effect if it has one.
func (x *search) step(e edge) (s Step) {
	t := e.transition
	switch {
	case e.call != nil:
		s.Region = e.call.Region
		for i := range x.Calls {
			if e.call == &x.Calls[i] {
				s.Call = i + 1 // 0 means that it is not one of the racing calls
			}
		}
		if t == nil { // the call is still in the precheck, in which it consults its target Region
			return s
		}
		s.Response = &t.response
		if e.prechecked { // the target Region rejected the call
			s.Precheck = e.call.Target
		}
	case e.message != nil:
		s.From, s.Message = x.Regions[e.message.from], e.message.String()
	default:
		s.Timer = e.timer.String()
	}
	if t.to == nil { // no state changed
		return s
	}
	s.Region, s.Key = t.to.name(), new(t.to.describeKey())
	if t.to.key.Updating && t.to.key.State == family.Enabled {
		s.Key.State = "Updating"
	}
	for _, event := range t.events {
		s.Events = append(s.Events, family.EventName(event))
	}
	return s
}
