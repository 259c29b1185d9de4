#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

namespace dunlin::page {

// The horizontal axis of a plot.
struct Axis {
  double from = 0, to = 1;
  std::vector<double> ticks;
  std::function<std::string(double)> text;  // formats a tick
  std::string name;
};
Axis hours_axis(double hours);
Axis clock_axis(double from, double to);  // Unix seconds, as UTC

struct Frame {
  std::string title;
  std::string about;  // a sentence below the title
  Axis across = {};
  // The plot's width in pixels. Labels have their nominal size when it is shown at this width.
  double width = 560;
};

// A chart with lines. The page's style has eight colours; they repeat if there are more lines.
struct Plot {
  struct Line {
    std::string name;
    std::vector<std::optional<double>> values;  // one value for each position on the time axis
  };
  Frame frame;
  std::vector<double> at = {};  // positions on the axis, ascending
  std::vector<Line> lines = {};
  std::function<std::string(double)> text;  // formats a value
  // The ticks of a logarithmic scale. If there are none, the scale is linear.
  std::vector<double> ticks = {};
  // The upper end of a linear scale. If it is unset, the scale fits the values.
  std::optional<double> top = {};
  bool stacked = false;  // draws stacked areas
  struct Band {
    double from = 0, to = 0;
    std::string name;
  };
  std::optional<Band> band = {};
};
std::string draw(const Plot& plot);

// A histogram over time. Cells with higher counts are darker.
struct HeatMap {
  Frame frame;
  std::vector<double> at = {};
  std::vector<double> bounds = {};  // upper bounds, ascending; the last may be infinite
  // cells[i][j] is the count at time i in histogram bucket j.
  std::vector<std::vector<double>> cells = {};
  std::function<std::string(double)> text;  // formats a bound
};
std::string draw(const HeatMap& map);

}  // namespace dunlin::page
