#include "docker/grafana/tool/promql.h"

#include <array>
#include <charconv>

namespace dunlin::grafana {

namespace {

// Returns a label's value in quotes.
std::string in_quotes(const std::string& value) {
  std::string out = "\"";
  for (const char c : value) {
    if (c == '"' || c == '\\') out += '\\';
    out += c == '\n' ? ' ' : c;
  }
  return out + '"';
}

std::string list(const std::vector<std::string>& labels) {
  std::string out;
  for (const std::string& label : labels) out += (out.empty() ? "" : ", ") + label;
  return out;
}

std::string number(double value) {
  std::array<char, 32> text;
  return {text.data(), std::to_chars(text.data(), text.data() + text.size(), value).ptr};
}

std::string selector(const Series& series) {
  const bool buckets = series.form == Form::buckets || series.form == Form::quantile;
  std::string out = series.metric + (buckets ? "_bucket" : "");
  std::string where;
  for (const Matcher& matcher : series.where) {
    where += (where.empty() ? "" : ", ") + matcher.label + (matcher.differs ? "!=" : "=") +
             in_quotes(matcher.value);
  }
  return where.empty() ? out : out + "{" + where + "}";
}

// Selects readings under both names that a scrape may give them.
std::string any_reading(const Series& series) {
  Series both{.metric = "", .where = series.where};
  const std::string where = selector(both);
  return R"({__name__=~"dunlin_reading(_latest)?")" +
         (where.empty() ? "}" : ", " + where.substr(1));
}

// A scrape repeats the newest value, and gives its time in a second metric. A sink writes each
// reading once, so Prometheus's own lookback would lose a slow sensor after five minutes. Where
// both exist, the sink's series count.
std::string newest(const Series& series) {
  const std::string reading = selector(series);
  const std::string time =
      selector({.metric = "dunlin_reading_timestamp_seconds", .where = series.where});
  const bool age = series.form == Form::newest_age;
  // timestamp() takes no range. The step is shorter than the lookback, so it misses no last sample.
  std::string sent =
      age ? "(timestamp(" + reading + ") or max_over_time(timestamp(" + reading + ")[1d:4m]))"
          : "last_over_time(" + reading + "[1d])";
  sent += " unless last_over_time(" + time + "[1d])";
  // Leaves out the former names of devices.
  sent +=
      " unless on (node, name) (last_over_time(dunlin_node_info[1d]) and on (node) dunlin_node_info"
      " unless on (node, name) dunlin_node_info)";
  const std::string scraped = "max without (instance, job, program) (" +
                              (age ? time : any_reading(series) + " and " + time) + ")";
  // Grafana's automatic legend shows all labels, so shorten the id.
  const std::string all = "label_replace((" + sent + ") or on (node, stream, field) " + scraped +
                          R"re(, "node", "$1", "node", "(.{8}).*"))re";
  return age ? "time() - " + all : all;
}

std::string formed(const Series& series) {
  const std::string of = selector(series);
  switch (series.form) {
    case Form::value:
      return series.metric == "dunlin_reading" ? any_reading(series) : of;
    case Form::newest:
    case Form::newest_age:
      return newest(series);
    case Form::magnitude:
      return "abs(" + of + ")";
    case Form::rate:
    case Form::buckets:
    case Form::quantile:
      return "rate(" + of + "[$__rate_interval])";
    case Form::increase:
      return "increase(" + of + "[$__range])";
    case Form::age:
      return "time() - " + of;
    case Form::left:
      return of + " - time()";
  }
  return of;
}

std::string combined(const Step& step, const std::string& of) {
  static constexpr const char* kNames[] = {"sum", "max", "min", "quantile"};
  const std::string by =
      step.by.empty() ? "" : (step.without ? " without (" : " by (") + list(step.by) + ") ";
  const std::string first = step.op == Step::Op::median ? "0.5, " : "";
  return kNames[static_cast<std::size_t>(step.op)] + by + "(" + first + of + ")";
}

}  // namespace

std::string promql(const Series& series) {
  std::string query = formed(series);
  for (const Step& step : series.combine) query = combined(step, query);
  if (series.form == Form::quantile)
    query = "histogram_quantile(" + number(series.quantile) + ", " + query + ")";
  if (series.by_label) {
    query += " * on (node) group_right () max by (node, label) (dunlin_node_label)";
    query = combined({*series.by_label, {"label"}}, query);
  }
  // Gateways may report different names for the same node; topk(1) picks one.
  if (series.named)
    query +=
        " * on (node) group_left (name) topk by (node) (1, max by (node, name) (dunlin_node_info))";
  if (series.top > 0) query = "topk(" + std::to_string(series.top) + ", " + query + ")";
  if (series.none) query += " or vector(" + number(*series.none) + ")";
  return query;
}

}  // namespace dunlin::grafana
