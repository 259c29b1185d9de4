#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::grafana {

// How a panel transforms a metric. `rate` is the growth per second, `increase` the growth over the
// visible time range. `age` and `left` are the time since and until a timestamp. `buckets` and
// `quantile` take a histogram, whose name is given without the suffix _bucket. `newest` and
// `newest_age` take dunlin_reading, and give each sensor's last value within a day, or its age.
enum class Form : std::uint8_t {
  value,
  magnitude,
  rate,
  increase,
  age,
  left,
  buckets,
  quantile,
  newest,
  newest_age
};

struct Matcher {
  std::string label;
  std::string value;  // "$x" stands for the dashboard variable x
  bool differs = false;
};

// Aggregates the series that agree in the labels `by`, like "max by (node)" in PromQL. With
// `without`, they agree in all other labels.
struct Step {
  enum class Op : std::uint8_t { sum, max, min, median } op;
  std::vector<std::string> by;
  bool without = false;
};

struct Series {
  std::string metric;  // empty if the series has `influxql`
  Form form = Form::value;
  double quantile = 0;
  std::vector<Matcher> where = {};
  std::vector<Step> combine = {};
  bool named = false;               // label each series with its node's name, besides the id
  std::size_t top = 0;              // show only the N greatest series; 0 = all
  std::optional<double> none = {};  // value to show if the query returns no data
  std::string name = {};            // legend; "{label}" stands for that label's value
  std::string influxql = {};        // a query for a gateway, which has the history of readings
  // Combines the values of the nodes into one for each of their labels.
  std::optional<Step::Op> by_label = {};
};

struct Panel {
  enum class Kind : std::uint8_t { number, lines, stack, heatmap, bars } kind;
  enum class Unit : std::uint8_t {
    count,
    per_second,
    seconds,
    bytes,
    bytes_per_second,
    share,
    measured  // the panel shows readings, whose unit depends on the sensor
  } unit;
  std::string title;
  std::string about;
  std::uint64_t width = 0;                    // panel width in grid columns, out of 24
  std::optional<double> warn = {}, bad = {};  // thresholds for the warning and error colours
  std::optional<double> warn_below = {}, bad_below = {};
  std::vector<std::string> words = {};  // texts to display for the values 0 and 1
  std::vector<Series> series = {};
};

struct Row {
  std::string title;
  std::vector<Panel> panels;
};

// A drop-down list of a dashboard. `text` and `value` name two Prometheus labels. The user sees the
// first, such as a node's name, and queries get the second, such as its id.
struct Choice {
  std::string name;
  std::string title;
  Series among;
  std::string value;
  std::string text;
};

// A drop-down list with the values that an InfluxQL statement returns.
struct Variable {
  std::string name;
  std::string title;
  std::string influxql;
  bool several = false;  // the user may choose several values, and begins with all
};

// A dashboard asks a gateway with InfluxQL if it has `variables`, and else Prometheus.
struct Dashboard {
  std::string name;
  std::string title;
  std::string about;
  std::optional<Choice> choice;
  std::vector<Row> rows;
  std::vector<Variable> variables = {};
  std::string range = "6h";  // the time that it shows at first
};

// Parses dashboards. Returns `config` with all errors and their lines.
Result<std::vector<Dashboard>> read_dashboards(std::string_view toml);
// Returns the dashboards of panels.toml. Prints its errors and aborts if it has any.
const std::vector<Dashboard>& dashboards();

}  // namespace dunlin::grafana
