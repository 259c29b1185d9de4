#include "tests/bench/series.h"

#include <httplib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <sstream>

#include "common/base/time/wall_clock.h"
#include "tests/bench/series_systems.h"

namespace dunlin::bench {

namespace {

// A bound says how many times the rival's figure Dunlin may take.
struct Comparison {
  const char *rival, *figure;
  std::optional<double> bound = {};
};
constexpr Comparison kComparisons[] = {{"victoria-metrics", "newest_of_each", 1},
                                       {"victoria-metrics", "hourly_means", 1},
                                       {"victoria-metrics", "one_series"},
                                       {"victoria-metrics", "mean_by_tag", 1},
                                       {"victoria-metrics", "disk_bytes_per_value"},
                                       {"victoria-metrics", "ingest_cpu", 1.5},
                                       {"sqlite", "plain_newest_of_each"},
                                       {"sqlite", "plain_hourly_means"},
                                       {"sqlite", "plain_one_series"},
                                       {"sqlite", "plain_mean_by_tag"}};

Result<void> run_trucks(const SeriesOptions& options, const TruckOptions& trucks) {
  const std::string dataset =
      std::to_string(trucks.trucks) + "_trucks_" + std::to_string(trucks.hours) + "h_every_" +
      std::to_string(trucks.interval_seconds) + "s" + (trucks.disorder ? "_disorder" : "");
  const auto show = [&](Figure figure, const std::string& system, const std::string& shape) {
    figure.system = system;
    figure.mode = shape;
    figure.dataset = dataset;
    print(figure);
  };
  const TruckAnswers answers = answers_of(trucks);
  std::map<std::string, Measured> rivals;
  for (const std::string& rival : options.against) {
    DUNLIN_ASSIGN(rivals[rival], rival == "sqlite" ? measure_plain_sqlite(trucks, answers)
                                                   : measure_victoria(trucks, answers));
    for (const auto& [name, figure] : rivals[rival].figures) show(figure, rival, "");
  }
  for (const std::string& shape : options.shapes) {
    DUNLIN_ASSIGN(const Measured ours, measure_gateway(trucks, answers, shape == "agent"));
    for (const auto& [name, figure] : ours.figures) show(figure, "dunlin", shape);
    for (const Comparison& each : kComparisons) {
      if (!rivals.contains(each.rival)) continue;
      const double ratio =
          ours.figures.at(each.figure).value / rivals[each.rival].figures.at(each.figure).value;
      show({.figure = each.figure, .value = ratio, .unit = "1", .bound = each.bound},
           std::string("dunlin/") + each.rival, shape);
    }
  }
  return {};
}

}  // namespace

std::vector<SqlQuestion> plain_questions(const TruckOptions& trucks, const TruckAnswers& answers) {
  const TruckAnswers::Grouped& right = answers.by_tag;
  return {{"plain_newest_of_each", "SELECT truck, latitude, max(time) FROM readings GROUP BY truck",
           0, 1, right.newest},
          {"plain_hourly_means",
           "SELECT truck, time / 3600000000, avg(velocity) FROM readings GROUP BY 1, 2", 0, 2,
           right.hourly},
          {"plain_one_series",
           "SELECT time, velocity FROM readings WHERE truck = '" + trucks.name_of_one() + "'", -1,
           1, right.one},
          {"plain_mean_by_tag", "SELECT fleet, avg(current_load) FROM diagnostics GROUP BY fleet",
           0, 1, right.by_fleet}};
}

Result<std::string> request_of(std::uint16_t port, const std::string& path, const std::string& body,
                               const std::function<void(std::string_view)>& take) {
  httplib::Client client("127.0.0.1", port);
  client.set_tcp_nodelay(true);
  client.set_url_encode(false);
  client.set_read_timeout(600);
  client.set_write_timeout(600);
  httplib::Request request;
  request.method = body.empty() ? "GET" : "POST";
  request.path = path;
  request.body = body;
  request.set_header("Accept-Encoding", "identity");
  if (!body.empty()) request.set_header("Content-Type", "application/json");
  std::string answer;
  request.content_receiver = [&](const char* data, std::size_t size, std::uint64_t, std::uint64_t) {
    if (take) take({data, size});
    if (!take || answer.empty()) answer.append(data, size);
    return true;
  };
  const httplib::Result reply = client.send(request);
  if (!reply) return {Errc::io, path + ": " + httplib::to_string(reply.error())};
  if (reply->status / 100 != 2) return {Errc::io, path + ": " + answer.substr(0, 300)};
  return answer;
}

Result<double> shortest_ms(const std::function<Result<void>()>& run) {
  const Instant until = steady_now() + std::chrono::seconds(10);
  Duration best = Duration::max();
  for (int i = 0; i < 5 && steady_now() < until; ++i) {
    const Instant began = steady_now();
    DUNLIN_TRY(run());
    best = std::min(best, steady_now() - began);
  }
  return milliseconds_of(best);
}

double cpu_seconds_of(pid_t process) {
  std::string stat;
  std::getline(std::ifstream("/proc/" + std::to_string(process) + "/stat"), stat);
  std::istringstream fields(stat.substr(stat.rfind(')') + 1));
  std::string skipped;
  for (int field = 3; field < 14; ++field) fields >> skipped;  // see proc_pid_stat(5)
  double user = 0, system = 0;
  fields >> user >> system;
  return (user + system) / static_cast<double>(::sysconf(_SC_CLK_TCK));
}

double disk_bytes_of(const std::string& folder) {
  double bytes = 0;
  for (const auto& file : std::filesystem::recursive_directory_iterator(folder)) {
    struct stat status{};
    if (::lstat(file.path().c_str(), &status) == 0 && S_ISREG(status.st_mode))
      bytes += static_cast<double>(std::min<std::int64_t>(status.st_size, status.st_blocks * 512));
  }
  return bytes;
}

Result<void> run_series(const SeriesOptions& options) {
  constexpr UtcMicros kOneHour = 3'600'000'000;
  if (3600 % options.interval_seconds != 0)
    return {Errc::invalid_argument, "the interval must divide an hour"};
  for (const std::size_t series : options.series) {
    for (const std::int64_t hours : options.hours) {
      const UtcMicros start = (utc_now() / kOneHour - hours - 1) * kOneHour;
      DUNLIN_TRY(
          run_trucks(options, {series, hours, options.interval_seconds, options.disorder, start}));
    }
  }
  return {};
}

}  // namespace dunlin::bench
