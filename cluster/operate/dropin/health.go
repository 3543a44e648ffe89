package dropin

import (
	"net"
	"net/http"
	"strconv"
	"strings"
	"unicode"
)

// commonServices are listed as forwarded if SERVICES is empty. LocalStack and moto both have them.
const commonServices = "acm apigateway cloudformation cloudwatch config dynamodb dynamodbstreams ec2 es events " +
	"firehose iam kinesis lambda logs opensearch redshift resource-groups resourcegroupstaggingapi route53 " +
	"route53resolver s3 s3control scheduler secretsmanager ses sns sqs ssm stepfunctions support swf transcribe"

// ListForwarded adds services to the health response, for a server that forwards them to another
// emulator. services is the value of LocalStack's variable SERVICES, in which empty means all.
func (s *Stages) ListForwarded(services string) {
	if strings.TrimSpace(services) == "" {
		services = commonServices
	}
	isSeparator := func(r rune) bool { return r == ',' || unicode.IsSpace(r) }
	for name := range strings.FieldsFuncSeq(strings.ToLower(services), isSeparator) {
		name, _, _ = strings.Cut(name, ":") // older set-ups give each service a port
		s.services = append(s.services, name)
	}
}

// health is the response of LocalStack's health endpoint.
type health struct {
	Services map[string]string `json:"services"`
	// LocalStack reports a service as "available" until its first request and as "running" after it.
	// Users' readiness checks grep for either word, so the response has both.
	Supported map[string]string `json:"supported"`
	Features  map[string]string `json:"features"`
	Edition   string            `json:"edition"`
	Version   string            `json:"version"`
}

func (s *Stages) serveHealth(w http.ResponseWriter, r *http.Request, version string) {
	h := health{
		Services:  map[string]string{},
		Supported: map[string]string{},
		Features:  map[string]string{"initScripts": "initialized"},
		Edition:   "meridian",
		Version:   version,
	}
	status, running, available := http.StatusOK, "running", "available"
	if !s.done(Ready) {
		h.Features["initScripts"] = "initializing"
		if s.DelayHealth && !isFromContainer(r) {
			status = http.StatusServiceUnavailable
			running, available = "starting", "starting"
		}
	}
	for _, name := range s.services {
		h.Services[name] = running
		h.Supported[name] = available
	}
	if strings.HasPrefix(r.URL.Path, "/_ministack/") { // MiniStack never reports "running"
		h.Services = h.Supported
	}
	writeJSON(w, r, status, h)
}

// isFromContainer reports whether r comes from the server's own container, as an init script's request
// does. The source address alone is not enough, because a rootless engine connects to a published
// port from inside the container. Such a request names the published port in its Host header.
func isFromContainer(r *http.Request) bool {
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if !ok {
		return false
	}
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	source := net.ParseIP(host)
	_, port, err := net.SplitHostPort(r.Host)
	isPublishedPort := err == nil && port != strconv.Itoa(local.Port)
	return (source.IsLoopback() || source.Equal(local.IP)) && !isPublishedPort
}
