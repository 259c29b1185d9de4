// The output that speaks Prometheus's remote write protocol (docs/reference/sinks.md).
#include <algorithm>

#include "common/base/time/wall_clock.h"
#include "gateway/remote_server.h"
#include "gateway/sinks/output.h"
#include "gateway/sinks/prometheus/label_series.h"
#include "gateway/sinks/prometheus/markers.h"
#include "gateway/sinks/prometheus/sharing.h"

namespace dunlin::gateway {

namespace remote_write {
namespace {

constexpr std::size_t kSamplesInRequestMax = 20'000;
// The most requests that we spend on finding the samples for which the server refused one request.
constexpr int kSearchRequestsMax = 200;
// Prometheus's rules look back this far, so they miss older readings.
constexpr Duration kLateAfter = std::chrono::minutes(5);

struct Options {
  RemoteServer server;
  std::optional<RemoteServer> query;
  Duration settle;
  // The next members outlive a connection, and only the sink's thread uses them.
  std::shared_ptr<SeriesLimit> limit;
  std::shared_ptr<int> blind = std::make_shared<int>(0);  // see the constructor of Markers
  std::shared_ptr<LabelSeries::Running> running = std::make_shared<LabelSeries::Running>();
};

class RemoteWrite final : public Output {
 public:
  RemoteWrite(const Options& options, const OutputUser& user) : options_(options), user_(user) {
    if (options.query) markers_.emplace(*options.query, user, options.settle, *options.blind);
    if (options.query) sharing_.emplace(*options.query, user);
  }
  ~RemoteWrite() override {
    // A connection that only reads belongs to another thread, and has written no marker.
    if (last_marker_ != 0) options_.limit->save();
  }

  Result<Heartbeat> heartbeat(bool) override {
    Heartbeat heartbeat{.others = others_,
                        .problem = options_.limit->maintain(user_.folder, utc_now())};
    if (heartbeat.problem.empty()) heartbeat.problem = label_series_.problem();
    const std::int64_t now = utc_now() / 1'000'000;
    if (now <= last_marker_) return heartbeat;
    if (markers_) {
      DUNLIN_ASSIGN(heartbeat.rewound, markers_->check(now));
      if (heartbeat.rewound || last_marker_ == 0) sharing_->distrust(now);
      DUNLIN_ASSIGN(others_, sharing_->others(now));
      heartbeat.others = others_;
      DUNLIN_ASSIGN(const Entries announced, sharing_->announced(now));
      markers_->entries_written(now + 1, announced);
    }
    const std::string labels = encode_labels(
        {{"__name__", kMarkerName}, {"writer", user_.writer}, {"filter", user_.filter}});
    std::vector<Sample> notes = sharing_ ? sharing_->announcements(now) : std::vector<Sample>();
    notes.push_back({&labels, now * 1000, static_cast<double>(now)});
    DUNLIN_ASSIGN(const std::optional<std::string> objection, post(notes));
    if (objection) return {Errc::io, *objection + "; check the url, and the gateway's clock"};
    if (markers_) markers_->marker_written(now);
    last_marker_ = now;
    if (markers_ && markers_->is_blind())
      return {Errc::config,
              "query.url does not show the samples that url takes; let both name the same server "
              "and tenant, or raise settle"};
    DUNLIN_TRY(label_series_.keep_up(user_.labels(), utc_now()));
    return heartbeat;
  }

  Result<std::optional<Entries>> cursors(const std::vector<LogId>& logs) override {
    if (!markers_) return {std::nullopt};
    return {only_logs(markers_->held(), logs)};
  }

  Result<Refused> write(const Batch& batch) override {
    const UtcMicros now = utc_now();
    Samples samples(batch, *options_.limit, {now, now - kLateAfter.count()});
    const std::string crowded = options_.limit->take_refusals();
    for (std::span<Sample> rest = samples.all(); !rest.empty();) {
      const std::size_t size = std::min(rest.size(), kSamplesInRequestMax);
      requests_left_ = kSearchRequestsMax;
      DUNLIN_TRY(deliver(rest.first(size), samples));
      rest = rest.subspan(size);
    }
    if (const auto labels = user_.labels()) DUNLIN_TRY(label_series_.cover(batch, *labels, now));
    if (markers_)
      markers_->entries_written(std::max(utc_now() / 1'000'000, last_marker_) + 1, batch.entries);
    if (sharing_) sharing_->written(batch.entries);
    Refused refused = samples.refused();
    if (!crowded.empty())
      refused.reason = "there are too many series in " + crowded +
                       "; make such a tag a field, or raise series_per_device or series_max";
    return refused;
  }

  Result<void> erase(const Entries& entries) override {
    return markers_ ? markers_->erase(entries) : Result<void>();
  }

 private:
  // Returns the server's objection if it refuses the samples.
  Result<std::optional<std::string>> post(std::span<const Sample> samples) {
    const Result<RemoteServer::Answer> answer = options_.server.post(
        {.headers = {"Content-Type: application/x-protobuf", "Content-Encoding: snappy",
                     "X-Prometheus-Remote-Write-Version: 0.1.0"},
         .body = encode_request(samples)},
        user_.stop);
    if (!answer.ok())
      return {answer.error().code, "no answer from the server: " + answer.error().context};
    if (answer->status / 100 == 2) return {std::nullopt};
    const Error error = refusal_of("the server", *answer);
    // Some versions of Prometheus give the status 500 for a sample that is too old.
    if (answer->status == 400 || answer->status == 409 || answer->body.starts_with("too old"))
      return {error.context};
    return error;
  }

  // Sends samples. Prometheus drops a whole request for one bad sample, so we find that sample by
  // bisection. Returns whether the server refused a sample as too old.
  //
  // Samples older than such a sample are refused without being sent, unless they are from the last
  // hour. Prometheus accepts a sample of the last hour if it is the newest of its series, whatever
  // its out_of_order_time_window is.
  Result<bool> deliver(std::span<Sample> part, Samples& samples) {
    DUNLIN_ASSIGN(const std::optional<std::string> objection, post(part));
    if (!objection) return false;
    // Cut the message off before any quoted labels. A device chose them, and they could contain the
    // words that we look for.
    const std::string reason = objection->substr(0, objection->find_first_of("{\"'"));
    const auto says = [&](const char* words) { return reason.find(words) != std::string::npos; };
    // These samples are valid, but the server's configuration refuses them. Return an error, so
    // that the sink keeps them and tries again later.
    if (says("out of order") || says("out of bounds"))
      return {Errc::invalid_argument,
              *objection + "; set storage.tsdb.out_of_order_time_window in prometheus.yml"};
    if (part.size() == 1) {
      samples.refuse(part[0].reading, *objection);
      return says("too old") || says("too-old");
    }
    // A batch may correct any number of points, and the server refuses these each time. If the
    // search gave up, the device's other readings would wait for ever.
    if (!says("duplicate sample") && --requests_left_ < 0)
      return {Errc::invalid_argument, *objection};
    std::ranges::stable_sort(part, {}, &Sample::millis);
    const std::span<Sample> older = part.first(part.size() / 2);
    DUNLIN_ASSIGN(const bool too_old, deliver(part.subspan(older.size()), samples));
    if (!too_old) return deliver(older, samples);
    const std::int64_t hour_ago = utc_now() / 1000 - 3'600'000;
    const auto hopeless = static_cast<std::size_t>(
        std::ranges::lower_bound(older, hour_ago, {}, &Sample::millis) - older.begin());
    if (hopeless < older.size()) DUNLIN_TRY(deliver(older.subspan(hopeless), samples));
    for (const Sample& sample : older.first(hopeless))
      samples.refuse(sample.reading,
                     "readings are older than the server's out_of_order_time_window");
    return true;
  }

  Options options_;
  const OutputUser user_;
  // `markers_` and `sharing_` are empty unless the configuration sets query.url.
  std::optional<Markers> markers_;
  std::optional<Sharing> sharing_;
  LabelSeries label_series_{std::bind_front(&RemoteWrite::post, this), *options_.running};
  std::vector<Writer> others_;
  std::int64_t last_marker_ = 0;
  int requests_left_ = 0;
};

}  // namespace
}  // namespace remote_write

OutputConfig read_prometheus(config::Table& table, Duration timeout) {
  const auto count = [&](const char* key, std::int64_t fallback) {
    return static_cast<std::size_t>(table.integer(key, fallback, 1, 1'000'000'000));
  };
  remote_write::Options options{RemoteServer(table, "http", timeout), std::nullopt,
                                read_settle(table),
                                std::make_shared<SeriesLimit>(SeriesLimit::Limits{
                                    .per_device = count("series_per_device", 20'000),
                                    .total = count("series_max", 1'000'000),
                                    .idle_days = 7})};
  if (table.has("query")) {
    config::Table query = table.table("query");
    options.query.emplace(query, "http", timeout);
  }
  return {.connect = [options](const OutputUser& user) -> Result<std::unique_ptr<Output>> {
            return {std::make_unique<remote_write::RemoteWrite>(options, user)};
          },
          .batch_readings = 20'000,
          .gather = std::chrono::seconds(1),
          .keeps = OutputConfig::Keeps::any_write,
          .labels_as = OutputConfig::LabelsAs::series};
}

}  // namespace dunlin::gateway
