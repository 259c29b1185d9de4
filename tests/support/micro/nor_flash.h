// A model of NOR flash for the agent for microcontrollers, with the faults of real chips.
#pragma once

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <map>
#include <optional>
#include <random>
#include <set>
#include <string>
#include <vector>

namespace dunlin::test {

// `read`, `program` and `erase` are the functions of a `dunlin_micro_port`. After a power cut they
// all fail until `power_up`. The test must then ignore the agent's output, and open it again.
class NorFlash {
 public:
  struct Geometry {
    uint32_t size = 32768;
    uint32_t erase_size = 4096;
    uint32_t program_size = 1;
  };

  NorFlash(Geometry shape, uint64_t seed)
      : geometry(shape),
        bytes(shape.size, 0xff),
        erases(shape.size / shape.erase_size),
        random_(seed) {}

  Geometry geometry;
  std::vector<uint8_t> bytes;
  std::vector<uint32_t> erases;  // by sector
  uint64_t bytes_read = 0;
  std::string violation;  // the first breach of the port's contract; tests expect none

  bool weak_bits = false;  // a cut leaves bits that may read differently after each power-up
  bool cuts_late = false;  // each cut hits the last byte, so that the write may seem complete
  bool ecc = false;        // a torn unit of `program_size` reads as zeros
  std::set<uint32_t> worn_sectors;              // they ignore programs and erases
  bool wear_is_reported = true;                 // otherwise a worn sector claims success
  size_t program_bytes_max = 64;                // longer programs fail, as on a weak supply
  std::optional<uint64_t> reads_until_failure;  // one read fails after so many good ones

  // Lets so many programs and erases succeed, and cuts the power at a random byte of the next one.
  void cut_after(uint64_t operations) { operations_until_cut_ = operations; }
  void cut_in_next_erase() { cut_in_erase_ = true; }
  bool powered() const { return powered_; }

  // Restores the power, and cancels a cut that has not happened.
  void power_up() {
    powered_ = true;
    cut_in_erase_ = false;
    operations_until_cut_.reset();
    // The cells of one torn operation have similar charges, so they often agree.
    const uint64_t drift = random_() % 4;
    if (drift == 0) return;
    for (const auto& [address, mask] : weak_) {
      const uint8_t ones = drift == 1 ? 0 : drift == 2 ? 0xff : random_byte();
      bytes[address] = static_cast<uint8_t>((bytes[address] & ~mask) | (ones & mask));
    }
  }

  bool read(uint32_t address, void* out, size_t size) {
    if (!powered_ || !require(inside(address, size), "read beyond the end", address)) return false;
    if (is_due(reads_until_failure)) return false;
    if (size > 0) std::memcpy(out, &bytes[address], size);
    bytes_read += size;
    return true;
  }

  bool program(uint32_t address, const void* data, size_t size) {
    const uint32_t unit = geometry.program_size;
    if (!powered_ || !require(inside(address, size), "program beyond the end", address) ||
        !require(size > 0 && address % unit == 0 && size % unit == 0, "program of a partial unit",
                 address) ||
        !require(address % 64 + size <= 64, "program across a multiple of 64", address)) {
      return false;
    }
    if (worn_sectors.count(address / geometry.erase_size) > 0) return !wear_is_reported;
    if (size > program_bytes_max) return false;
    const auto* wanted = static_cast<const uint8_t*>(data);
    for (uint32_t i = 0; i < size; ++i) {
      if (!require(bytes[address + i] == 0xff, "program without an erase", address + i))
        return false;
    }
    if (is_due(operations_until_cut_)) return tear(address, wanted, static_cast<uint32_t>(size));
    std::memcpy(&bytes[address], wanted, size);
    for (auto weak = weak_.lower_bound(address);
         weak != weak_.end() && weak->first < address + size; ++weak)
      weak->second &= wanted[weak->first - address];
    return true;
  }

  bool erase(uint32_t address) {
    const uint32_t size = geometry.erase_size;
    if (!powered_ ||
        !require(inside(address, size) && address % size == 0, "erase of no sector", address))
      return false;
    if (worn_sectors.count(address / size) > 0) return !wear_is_reported;
    ++erases[address / size];
    if (is_due(operations_until_cut_) || cut_in_erase_) return tear(address, nullptr, size);
    std::fill_n(&bytes[address], size, uint8_t{0xff});
    weak_.erase(weak_.lower_bound(address), weak_.lower_bound(address + size));
    return true;
  }

 private:
  static bool is_due(std::optional<uint64_t>& countdown) {
    if (!countdown || (*countdown)-- > 0) return false;
    countdown.reset();
    return true;
  }

  bool inside(uint32_t address, size_t size) const {
    return size <= bytes.size() && address <= bytes.size() - size;
  }
  uint8_t random_byte() { return static_cast<uint8_t>(random_()); }

  bool require(bool condition, const char* breach, uint32_t address) {
    if (!condition && violation.empty()) violation = breach + (" at " + std::to_string(address));
    return condition;
  }

  // Programs one byte, or erases it if `wanted` is null. A program leaves its ones as weak as they
  // were.
  void complete(uint32_t address, const uint8_t* wanted) {
    bytes[address] = wanted != nullptr ? *wanted : 0xff;
    const auto weak = weak_.find(address);
    if (weak != weak_.end() && (wanted == nullptr || (weak->second &= *wanted) == 0))
      weak_.erase(weak);
  }

  // Interrupts a program, or an erase if `wanted` is null. Some chips work byte by byte, in either
  // direction, and others on all bytes at once.
  bool tear(uint32_t address, const uint8_t* wanted, uint32_t size) {
    const bool at_once = !cuts_late && random_() % 4 == 0;
    const bool backwards = !cuts_late && random_() % 4 == 0;
    const auto done = static_cast<uint32_t>(cuts_late ? size - 1
                                            : at_once ? 0
                                                      : random_() % (size + 1));
    const uint32_t touched = at_once ? size : std::min(done + 1, size);
    const uint64_t one_in = at_once && random_() % 2 == 0 ? 1 + random_() % size : 1;
    for (uint32_t step = 0; step < touched; ++step) {
      const uint32_t i = backwards ? size - 1 - step : step;
      if (step < done) {
        complete(address + i, wanted != nullptr ? wanted + i : nullptr);
      } else if (random_() % one_in == 0) {
        change_partly(address + i, wanted != nullptr ? wanted[i] : 0xff);
      }
    }
    powered_ = false;
    return false;
  }

  void change_partly(uint32_t address, uint8_t target) {
    const auto changing = static_cast<uint8_t>(bytes[address] ^ target);
    if (ecc) {
      std::fill_n(&bytes[address - address % geometry.program_size], geometry.program_size,
                  uint8_t{0});
      return;
    }
    bytes[address] ^= static_cast<uint8_t>(changing & random_byte());
    if (weak_bits && changing != 0) weak_[address] |= changing;
  }

  std::mt19937_64 random_;
  std::map<uint32_t, uint8_t> weak_;  // masks by address
  std::optional<uint64_t> operations_until_cut_;
  bool cut_in_erase_ = false;
  bool powered_ = true;
};

}  // namespace dunlin::test
