<?php
// Sends the four emails with PHPMailer. The environment has the mail settings.

use PHPMailer\PHPMailer\PHPMailer;

require 'libphp-phpmailer/autoload.php';

$samples = json_decode(file_get_contents(getenv('SAMPLES')));
$binary = str_repeat(pack('C*', ...range(0, 255)), 40);

function compose(string $subject, string $text, ?string $html = null): PHPMailer
{
    $mail = new PHPMailer(exceptions: true);
    $mail->isSMTP();
    $mail->Host = '127.0.0.1';
    $mail->Port = (int) getenv('SMTP_PORT');
    if (getenv('SMTP_USER')) {
        $mail->SMTPSecure = PHPMailer::ENCRYPTION_STARTTLS;
        $mail->SMTPAuth = true;
        $mail->Username = getenv('SMTP_USER');
        $mail->Password = getenv('SMTP_PASSWORD');
    }
    $mail->CharSet = PHPMailer::CHARSET_UTF8;
    $mail->setFrom('shop@example.com', 'Thé Shop');
    $mail->addAddress('zoe@example.org', 'Zoë Müller');
    $mail->Subject = "phpmailer: $subject";
    $mail->isHTML($html !== null);
    $mail->Body = $html ?? $text;
    $mail->AltBody = $html === null ? '' : $text;
    return $mail;
}

compose('password reset', $samples->reset_text, $samples->reset_html)->send();

$invoice = compose('invoice № 42', $samples->invoice_text);
$invoice->addAddress('bob@example.org', 'Roe, Bob');
$invoice->addCC('accounts@example.org', 'Accounts');
$invoice->addBCC('archive@example.com');
$invoice->addReplyTo('billing@example.com', 'Billing');
$invoice->addReplyTo('help@example.com');
$invoice->addStringAttachment("%PDF-1.7\n$binary", 'Rechnung März.pdf');
$invoice->addStringAttachment($samples->invoice_csv, 'items.csv');
$invoice->send();

$images = compose('inline images', $samples->images_text, $samples->images_html);
$images->addStringEmbeddedImage("png$binary", 'logo', 'logo.png');
$images->addStringEmbeddedImage("jpeg$binary", 'teapot+1@shop.example.com', 'teapot.jpg');
$images->send();

$invitation = compose('invitation', $samples->invitation_text);
$invitation->addStringAttachment(
    $samples->invitation_calendar,
    'invite.ics',
    type: 'text/calendar; charset=utf-8; method=REQUEST',
    disposition: 'inline',
);
$invitation->send();
