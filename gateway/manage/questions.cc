#include "gateway/manage/questions.h"

#include "common/base/time/wall_clock.h"
#include "common/fleet/micro_devices.h"
#include "common/node/node.h"
#include "common/node/topics.h"
#include "common/security/bundle.h"
#include "common/storage/logs/log_file.h"

namespace dunlin::gateway {

namespace {

constexpr Duration kAnswerWithin = std::chrono::seconds(5);
// A test may first have to stop the running input, and it waits for its own input to end.
constexpr Duration kTestOverhead = std::chrono::seconds(8);
constexpr std::size_t kOpenMax = 256;
constexpr std::size_t kArrivedMax = 4;  // other gateways may have asked the same device

}  // namespace

Result<Bytes> public_key_of(const std::string& log_path, const NodeId& node) {
  DUNLIN_ASSIGN(storage::Connection db, storage::open_log_file(log_path));
  DUNLIN_ASSIGN(storage::Statement row,
                db.prepare("SELECT public_key FROM main.nodes WHERE node = ?1", node.bytes));
  DUNLIN_ASSIGN(const bool found, row.step());
  if (!found || row.blob(0).empty())
    return Error{Errc::not_found, "this gateway does not know the device's key yet"};
  return Bytes(row.blob(0).begin(), row.blob(0).end());
}

Result<std::unique_ptr<Questions>> Questions::start(const Context& context) {
  std::unique_ptr<Questions> self(new Questions(context));
  const std::string& data_dir = context.config().database.data_dir;
  DUNLIN_ASSIGN(const auto membership, security::load_membership(data_dir));
  DUNLIN_ASSIGN(self->key_, security::NodeKey::load_or_create(security::key_file(data_dir)));
  if (membership) self->certificate_ = membership->certificate.der();
  self->manages_ = !membership || membership->certificate.member()->may_manage();
  return self;
}

Questions::~Questions() {
  for (const std::string& filter : filters_) context_.control_channel().subscribe(filter, {});
}

Result<void> Questions::check(const fleet::Device& device) const {
  if (is_micro(device)) return {Errc::unsupported, fleet::micro_lacks("inputs")};
  if (!device.up && device.sleeps)
    return {Errc::not_connected, "the device sleeps until its next send"};
  if (!device.up || device.cell.empty())
    return {Errc::not_connected, "the device is not connected to this gateway"};
  if (!device.managed)
    return {Errc::unsupported,
            "the device runs no dunlin-agent, or its configuration disables [manage]"};
  if (!manages_) return {Errc::unsupported, "this gateway has no right to manage devices"};
  return {};
}

void Questions::subscribe(const std::string& filter) {
  if (!filters_.insert(filter).second) return;
  if (!thread_.joinable()) thread_ = std::jthread(std::bind_front(&Questions::run, this));
  context_.control_channel().subscribe(filter, [this](std::string_view topic, ByteView payload) {
    const std::lock_guard lock(mutex_);
    for (Open& each : open_) {
      if (each.topic != topic || each.arrived.size() == kArrivedMax ||
          payload.size() > fleet::kAnswerBytesMax)
        continue;
      each.arrived.emplace_back(payload.begin(), payload.end());
      woken_ = true;
      changed_.notify_all();
    }
  });
  // The node's loop subscribes, and a report waits for that loop. So the question goes out later.
  (void)context_.node().brief_report();
}

Result<void> Questions::ask(const fleet::Device& device, fleet::Question question,
                            OnAnswer on_answer) {
  DUNLIN_TRY(check(device));
  DUNLIN_ASSIGN(const Bytes device_key, public_key_of(context_.log_path(), device.node));
  security::random_bytes(question.id);
  question.time = node::Node::now().utc;
  question.reply_key = key_->public_key();
  const std::string root = node::topic_root(context_.config().database.fleet, device.cell);
  const std::lock_guard asking(asking_);
  if (!signer_) {
    DUNLIN_ASSIGN(signer_, security::make_openssl_signer(*key_));
  }
  DUNLIN_ASSIGN(const Bytes message,
                fleet::seal_question(question, device_key, *signer_, certificate_));
  const auto id = question.id;
  if (on_answer) {
    subscribe(root + fleet::kAnswerTopic + "+");
    const bool tests = question.kind == fleet::Question::Kind::test;
    const Instant deadline =
        steady_now() + kAnswerWithin + (tests ? question.wait + kTestOverhead : Duration());
    const std::lock_guard lock(mutex_);
    if (open_.size() == kOpenMax) return {Errc::backpressure, "too many questions are open"};
    open_.push_back({root + fleet::kAnswerTopic + device.node.to_string(), std::move(question),
                     deadline, std::move(on_answer)});
    woken_ = true;
    changed_.notify_all();
  }
  const Result<void> sent = context_.control_channel().publish(
      root + fleet::kDesiredTopic + device.node.to_string(), message, {});
  const std::lock_guard lock(mutex_);
  if (!sent.ok()) open_.remove_if([&](const Open& each) { return each.question.id == id; });
  return sent;
}

void Questions::run(const std::stop_token& stop) {
  std::unique_lock lock(mutex_);
  while (!stop.stop_requested()) {
    Duration pause = std::chrono::hours(1);
    std::vector<std::function<void()>> calls;
    open_.remove_if([&](Open& each) {
      Result<std::string> answer = Error{Errc::timeout, "the device has not answered"};
      for (const Bytes& message : std::exchange(each.arrived, {})) {
        if (auto text = fleet::open_answer(each.question, message, *key_); text.ok()) answer = text;
      }
      const Duration left = each.deadline - steady_now();
      if (!answer.ok() && left > Duration()) {
        pause = std::min(pause, left);
        return false;
      }
      calls.emplace_back(std::bind_front(std::move(each.on_answer), std::move(answer)));
      return true;
    });
    lock.unlock();
    for (const auto& call : calls) call();
    lock.lock();
    changed_.wait_for(lock, stop, pause, [this] { return woken_; });
    woken_ = false;
  }
}

}  // namespace dunlin::gateway
