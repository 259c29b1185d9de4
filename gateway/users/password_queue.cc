#include "gateway/users/password_queue.h"

#include <algorithm>

#include "common/base/problems/problem_table.h"
#include "common/base/time/wall_clock.h"
#include "common/http/router.h"

namespace dunlin::gateway {

namespace {

// With these rates a full queue takes less than 60 s, after which nginx gives up.
constexpr Duration kClientPause = std::chrono::seconds(5),
                   kStrangersPause = std::chrono::seconds(2);
constexpr int kClientBurst = 5, kStrangersBurst = 30;

}  // namespace

http::Response PasswordQueue::submit(Client client, std::function<http::Response()> work) {
  const auto answer = std::make_shared<http::Deferred>();
  const std::lock_guard lock(mutex_);
  jobs_.push_back({client, std::move(work), answer});
  make_room(client);
  if (!thread_.joinable())
    thread_ = std::jthread([this](const std::stop_token& stop) { run(stop); });
  submitted_.notify_one();
  return {.deferred = answer};
}

// Above a limit, refuses the newest request of the client that has most.
void PasswordQueue::make_room(const Client& client) {
  std::erase_if(jobs_, [](const Job& job) { return job.answer->cancelled().stop_requested(); });
  std::map<std::string, std::size_t> counts;
  std::size_t all = 0, most = 0;
  auto refused = jobs_.end();
  for (auto job = jobs_.begin(); job != jobs_.end(); ++job) {
    if (job->client.stranger != client.stranger) continue;
    all += 1;
    const std::size_t count = ++counts[job->client.name];
    if (count < most) continue;
    most = count;
    refused = job;
  }
  if (most <= kPerClientMax && (!client.stranger || all <= kStrangersMax)) return;
  http::Response response =
      http::problem(429, "too_many_attempts", http::reason_phrase(429),
                    "too many sign-ins are waiting; try again, or use a browser in which you have "
                    "signed in before");
  response.headers.emplace_back("Retry-After", "5");
  refused->answer->fail(std::move(response));
  jobs_.erase(refused);
}

bool PasswordQueue::must_wait(const Client& client, Instant now) const {
  const auto own = buckets_.find(client.name);
  return (own != buckets_.end() && own->second > now + (kClientBurst - 1) * kClientPause) ||
         (client.stranger && strangers_bucket_ > now + (kStrangersBurst - 1) * kStrangersPause);
}

void PasswordQueue::charge(const Client& client, Instant now) {
  std::erase_if(buckets_, [&](const auto& each) { return each.second <= now; });
  buckets_.try_emplace(client.name, now).first->second += kClientPause;
  if (client.stranger) strangers_bucket_ = std::max(strangers_bucket_, now) + kStrangersPause;
  if (!must_wait(client, now)) return;
  guesser_ = client.name;
  guessed_ = now;
}

void PasswordQueue::run(const std::stop_token& stop) {
  std::unique_lock lock(mutex_);
  while (submitted_.wait(lock, stop, [this] { return !jobs_.empty(); }) && !stop.stop_requested()) {
    const Instant now = steady_now();
    const auto next =
        std::ranges::find_if(jobs_, [&](const Job& each) { return !must_wait(each.client, now); });
    if (next == jobs_.end()) {
      submitted_.wait_for(lock, std::chrono::milliseconds(50));
      continue;
    }
    const Job job = std::move(*next);
    jobs_.erase(next);
    if (job.answer->cancelled().stop_requested()) continue;
    lock.unlock();
    http::Response response = *http::catching({}, job.work);
    lock.lock();
    if (response.status == 401 || response.status == 403) charge(job.client, steady_now());
    std::string body = std::exchange(response.body, {});
    job.answer->begin(std::move(response));
    job.answer->end(std::move(body));
  }
}

std::vector<Problem> PasswordQueue::problems() const {
  const std::lock_guard lock(mutex_);
  if (guesser_.empty() || steady_now() - guessed_ > std::chrono::minutes(10)) return {};
  return {make_problem(
      "password_guessing",
      "The device delays sign-ins after many wrong passwords, the last from " + guesser_ + ".")};
}

}  // namespace dunlin::gateway
