#include "gateway/manage/releases.h"

#include <filesystem>

#include "common/base/telemetry/log.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/fleet/fleet_tables.h"
#include "common/node/topics.h"
#include "common/security/bundle.h"

namespace dunlin::gateway {

namespace {

constexpr char kReleasesFolder[] = "/releases";
// The gateway keeps the releases of this many recent rollouts for each class and target. The
// operator needs the earlier releases to make patches from them.
constexpr int kReleasesOfClass = 4;
// The gateway keeps a file that no rollout needs until the file is this old. That leaves time to
// upload a release before its rollout is created.
constexpr Duration kUnclaimedFor = std::chrono::hours(24);
constexpr Duration kTakeStockEvery = std::chrono::hours(1);
constexpr std::size_t kAskingNodesMax = 16384, kRequestBytesMax = 128;
constexpr std::size_t kHttpPartBytes = 512 * 1024;
// The pause after each answer limits all downloads together to 8 MB/s, and leaves the connection to
// the broker free for acknowledgements.
constexpr auto kPauseAfterAnswer = std::chrono::milliseconds(2);

Result<std::uint64_t> number_parameter(const http::Request& request, const std::string& name) {
  const auto number = number_from<std::uint64_t>(request.parameter(name).value_or("0"));
  if (number && *number <= update::kFileBytesMax) return *number;
  return {Errc::invalid_argument, name + " must be a number of bytes, at most 256 MiB"};
}

// Keeps releases from taking the free space that min_free_bytes reserves.
Result<void> check_room(const std::filesystem::path& folder, std::uint64_t free_min) {
  std::error_code unknown;
  const std::uintmax_t free = std::filesystem::space(folder.parent_path(), unknown).available;
  if (free >= free_min) return {};
  return {Errc::storage_full, "the gateway's disk has no room for a release above min_free_bytes"};
}

// Returns the blobs that a manifest names, or the manifest itself while it is missing or invalid.
// The gateway serves even an invalid one, so that devices can report why they refuse it.
std::vector<update::Blob> blobs_of_release(const update::Blobs& blobs, const Hash& hash,
                                           const NodeId& authority) {
  const auto manifest = update::read_part(blobs.path(hash), {0, update::kManifestBytesMax});
  const auto release =
      manifest.ok() ? update::open_release(*manifest, authority) : manifest.error();
  if (release.ok()) return release->blobs();
  return {{hash, update::kManifestBytesMax}};
}

}  // namespace

bool add_manifests(const std::string& data_dir, fleet::Plan& plan) {
  const update::Blobs blobs(data_dir + kReleasesFolder);
  bool added = false;
  for (fleet::Plan::Rollout& rollout : plan.rollouts) {
    if (plan.is_superseded(rollout)) continue;
    for (const auto& [target, hex] : rollout.releases()) {
      const Result<Hash> hash = update::hash_from(hex);
      if (!hash.ok() || rollout.manifests.contains(hex)) continue;
      const auto bytes = update::read_part(blobs.path(*hash), {0, update::kManifestBytesMax});
      if (!bytes.ok()) continue;
      // Devices check the signature, and report why they refuse an invalid manifest.
      const Result<update::Release> release = update::read_release(*bytes);
      fleet::Plan::Rollout::Manifest& manifest = rollout.manifests[hex];
      if (release.ok()) manifest = {release->version, release->downgrade};
      added = true;
    }
  }
  return added;
}

Releases::Releases(node::ControlChannel& channel, const daemon::NodeConfig& config)
    : channel_(channel), options_(config.database), blobs_(options_.data_dir + kReleasesFolder) {}

Result<std::unique_ptr<Releases>> Releases::start(const std::string& node_id,
                                                  node::ControlChannel& channel,
                                                  const daemon::NodeConfig& config) {
  std::unique_ptr<Releases> self(new Releases(channel, config));
  DUNLIN_ASSIGN(self->self_, NodeId::from_string(node_id));
  DUNLIN_ASSIGN(const auto membership, security::load_membership(config.database.data_dir));
  if (!membership) return self;
  self->authority_ = membership->authority.node();
  self->thread_ = std::jthread(std::bind_front(&Releases::run, self.get()));
  return self;
}

Releases::~Releases() {
  thread_ = {};
  for (const std::string& filter : filters_) channel_.subscribe(filter, {});
}

void Releases::reread_rollouts() {
  const std::lock_guard lock(mutex_);
  stale_ = true;
  wake_.notify_all();
}

void Releases::run(const std::stop_token& stop) {
  Instant stock_at{}, ask_at = Instant::max();
  while (!stop.stop_requested()) {
    std::unique_lock lock(mutex_);
    wake_.wait_for(lock, stop, std::max(std::min(stock_at, ask_at) - steady_now(), Duration()),
                   [this] { return stale_ || !arrived_.empty(); });
    const bool stale = std::exchange(stale_, false) || steady_now() >= stock_at;
    const std::map<std::string, Bytes> arrived = std::exchange(arrived_, {});
    lock.unlock();
    const auto check = [&](const Result<void>& done) {
      const bool passes = done.ok() || done.error().code == Errc::backpressure;
      if (!passes && warnings_.pass(std::string(to_string(done.error().code)), steady_now()))
        telemetry::warn("release_not_shared", {{"error", done.error().message()}});
      return done.ok();
    };
    if (stale)
      stock_at = steady_now() + (check(take_stock()) ? kTakeStockEvery : std::chrono::seconds(10));
    for (const auto& [topic, payload] : arrived) {
      if (!stop.stop_requested()) check(take(topic, payload));
    }
    ask_at = ask(steady_now());
  }
}

Result<void> Releases::take_stock() {
  DUNLIN_ASSIGN(const fleet::Plan plan, fleet::read_plan(options_.data_dir, utc_now()));
  if (filters_.empty() && !plan.rollouts.empty()) {
    const std::string backbone = node::topic_root(options_.fleet, kBackboneName);
    filters_ = {backbone + update::kPieceTopic + self_.to_string(),
                backbone + update::kWantTopic + "+"};
    for (const std::string& cell : options_.cells)
      filters_.push_back(node::topic_root(options_.fleet, cell) + update::kWantTopic + "+");
    for (const std::string& filter : filters_) {
      const std::size_t most = filter == filters_[0] ? update::kTransferBytesMax : kRequestBytesMax;
      channel_.subscribe(filter, [this, most](auto topic, ByteView payload) {
        const std::lock_guard lock(mutex_);
        if (payload.size() > most || arrived_.size() >= kAskingNodesMax) return;
        Bytes& kept = arrived_[std::string(topic)];
        // Keep the longer message. Another gateway's late answer without data must not replace
        // a piece.
        if (payload.size() >= kept.size()) kept.assign(payload.begin(), payload.end());
        wake_.notify_all();
      });
    }
  }
  const std::lock_guard lock(blobs_mutex_);
  std::set<Hash> kept;
  // Count the rollouts of each class and target, and the stopped ones separately. Otherwise several
  // stopped rollouts would get the release deleted that the devices still run.
  std::map<std::tuple<std::string, std::string, bool>, int> of_class;
  missing_.clear();
  for (const fleet::Plan::Rollout& rollout : plan.rollouts) {
    const bool offered = !plan.is_superseded(rollout) && !rollout.state.has_stopped();
    for (const auto& [target, hex] : rollout.releases()) {
      const Result<Hash> hash = update::hash_from(hex);
      const int newer = of_class[{rollout.device_class, target, rollout.state.has_stopped()}]++;
      if ((newer >= kReleasesOfClass && !offered) || !hash.ok()) continue;
      kept.insert(*hash);
      for (const update::Blob& blob : blobs_of_release(blobs_, *hash, *authority_)) {
        kept.insert(blob.hash);
        if (offered && !blobs_.size(blob.hash)) missing_.push_back(blob);
      }
    }
  }
  blobs_.keep_only(kept, kUnclaimedFor);
  return {};
}

Result<void> Releases::take(const std::string& topic, ByteView payload) {
  DUNLIN_ASSIGN(const update::Piece piece, update::read_piece(payload));
  if (topic == filters_[0]) {
    const std::lock_guard lock(blobs_mutex_);
    unanswered_ = 0;
    DUNLIN_TRY(check_room(blobs_.folder(), options_.disk_free_min));
    return download_.take(piece);
  }
  const Result<update::Piece> reply = update::answer(piece, blobs_, self_);
  if (!reply.ok()) return reply.error().code == Errc::not_found ? Result<void>() : reply.error();
  std::string to = topic;
  to.replace(to.rfind(update::kWantTopic), sizeof update::kWantTopic - 1, update::kPieceTopic);
  // Ignore an error of publish(). The node repeats its request if it gets no answer.
  (void)channel_.publish(to, update::write_piece(*reply), {});
  std::this_thread::sleep_for(kPauseAfterAnswer);
  return {};
}

Instant Releases::ask(Instant now) {
  const std::lock_guard lock(blobs_mutex_);
  for (; !missing_.empty() && blobs_.size(missing_.front().hash); missing_.pop_front()) {
    // A blob listed with the size kManifestBytesMax is a manifest. Now that it has arrived, take
    // stock again to find the further blobs that it names.
    if (missing_.front().size == update::kManifestBytesMax) reread_rollouts();
  }
  if (missing_.empty()) return Instant::max();
  // After three unanswered requests, move the blob to the end of the queue. A blob that no gateway
  // has must not hold up the others.
  if (now >= download_.due() && unanswered_ >= 3) {
    std::rotate(missing_.begin(), missing_.begin() + 1, missing_.end());
    unanswered_ = 0;
  }
  if (const std::optional<update::Piece> request = download_.request(missing_.front(), now)) {
    unanswered_ += 1;
    const std::string topic =
        node::topic_root(options_.fleet, kBackboneName) + update::kWantTopic + self_.to_string();
    (void)channel_.publish(topic, update::write_piece(*request), {});
  }
  return download_.due();
}

Result<std::string> Releases::upload(const http::Request& request) {
  update::Blob blob;
  DUNLIN_ASSIGN(blob.hash, update::hash_from(request.parameter("blob").value_or("")));
  DUNLIN_ASSIGN(blob.size, number_parameter(request, "size"));
  DUNLIN_ASSIGN(const std::uint64_t offset, number_parameter(request, "offset"));
  const std::lock_guard lock(blobs_mutex_);
  DUNLIN_TRY(check_room(blobs_.folder(), options_.disk_free_min));
  DUNLIN_TRY(blobs_.append(blob, offset, as_bytes(request.body)));
  const std::optional<std::uint64_t> size = blobs_.size(blob.hash);
  return "{\"complete\":" + std::string(size ? "true" : "false") +
         ",\"received\":" + std::to_string(size.value_or(blobs_.received(blob.hash))) + "}\n";
}

void Releases::attach(Context& context) {
  context.on_event([this](const Event& event) {
    if (event.kind == Event::Kind::schema || event.subject == "fleet_rollouts") reread_rollouts();
  });
  const auto receive = [this](const http::Request& request) {
    const Result<std::string> body = upload(request);
    return body.ok() ? http::Response{.body = *body} : http::problem(body.error());
  };
  const auto send = [this](const http::Request& request) {
    const Result<Bytes> part = [&]() -> Result<Bytes> {
      DUNLIN_ASSIGN(const Hash hash, update::hash_from(request.parameter("blob").value_or("")));
      DUNLIN_ASSIGN(const std::uint64_t offset, number_parameter(request, "offset"));
      if (!blobs_.size(hash)) return {Errc::not_found, "this gateway lacks " + to_hex(hash)};
      return update::read_part(blobs_.path(hash), {offset, kHttpPartBytes});
    }();
    if (!part.ok()) return http::problem(part.error());
    return http::Response{.content_type = "application/octet-stream",
                          .body = std::string(as_text(*part))};
  };
  context.route("POST", "/v1/release", Permission::write, receive, {"blob", "size", "offset"});
  context.route("GET", "/v1/release", Permission::read, send, {"blob", "size", "offset"});
}

}  // namespace dunlin::gateway
