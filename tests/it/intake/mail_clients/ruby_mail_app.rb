# Sends the four emails with the mail gem, which Rails uses. The environment has the mail settings.

require "json"
require "mail"

SAMPLES = JSON.parse(File.read(ENV.fetch("SAMPLES"), encoding: "UTF-8"))
BINARY = (0..255).to_a.pack("C*") * 40
ZOE = "Zoë Müller <zoe@example.org>"

settings = { address: "127.0.0.1", port: Integer(ENV.fetch("SMTP_PORT")), enable_starttls_auto: false }
if ENV.key?("SMTP_USER")
  settings.update(enable_starttls: true, authentication: :plain, user_name: ENV["SMTP_USER"], password: ENV["SMTP_PASSWORD"])
end
Mail.defaults { delivery_method :smtp, settings }

def compose(subject, to: ZOE)
  Mail.new(charset: "UTF-8", from: "Thé Shop <shop@example.com>", to: to, subject: "ruby: #{subject}")
end

def part(type, sample)
  Mail::Part.new(content_type: "#{type}; charset=UTF-8", body: SAMPLES.fetch(sample))
end

def alternatives(*parts)
  Mail::Part.new(content_type: "multipart/alternative").tap { |both| parts.each { |one| both.add_part(one) } }
end

reset = compose("password reset")
reset.text_part = part("text/plain", "reset_text")
reset.html_part = part("text/html", "reset_html")

invoice = compose("invoice № 42", to: [ZOE, '"Roe, Bob" <bob@example.org>'])
invoice.cc = "Accounts <accounts@example.org>"
invoice.bcc = "archive@example.com"
invoice.reply_to = ["Billing <billing@example.com>", "help@example.com"]
invoice.add_part(part("text/plain", "invoice_text"))
invoice.attachments["Rechnung März.pdf"] = "%PDF-1.7\n".b + BINARY

images = compose("inline images")
images.add_part(alternatives(part("text/plain", "images_text"), part("text/html", "images_html")))
{ "logo.png" => "logo", "teapot.jpg" => "teapot+1@shop.example.com" }.each do |name, id|
  images.attachments.inline[name] = { content: name.b + BINARY, content_id: "<#{id}>" }
end

invitation = compose("invitation")
invitation.add_part(part("text/plain", "invitation_text"))
invitation.add_part(part("text/calendar; method=REQUEST", "invitation_calendar"))

[reset, invoice, images, invitation].each(&:deliver!)
